"""What the tests of the doubles share. Begin with `contract_fixtures`; `replay` compares with recordings."""
