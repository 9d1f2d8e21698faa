"""Draw the moves of one person who works through a notebook several times, and not very tidily."""

from random import Random

SECTIONS = {"colour": "20.1", "size": "20.2", "supplier": "20.3"}
"""The cells that are sections, with their numbers. `supplier` fails in an apply while the supplier is down."""
WORK = (*SECTIONS, "own")
"""The cells between the opening and the last one."""
ACCIDENTS = ("edit site", "edit included", "save same", "toggle supplier", "restart kernel", "run typo")


def draw_moves(seed: int) -> list[str]:
    """Return a history. `mode MODE` and `reason TEXT` edit the parameters cell, and run only that cell.

    The notebook is never saved, and Ctrl-C follows the last move.
    """
    dice = Random(seed)
    modes = ["plan", "apply", "apply", "verify"]
    moves = []
    for turn in range(dice.randint(2, 4)):
        if dice.random() < 0.5:
            moves.append(dice.choice(["edit site", "edit included", "toggle supplier"]))
        if dice.random() < 0.4:
            moves.append(f"reason ticket-{turn}")
        moves.append(f"mode {dice.choice(modes)}")
        if turn == 0 or dice.random() < 0.8:
            moves.append("run opening")
        for cell in WORK:
            if dice.random() < 0.15:
                moves.append(dice.choice([*ACCIDENTS, f"mode {dice.choice(modes)}"]))
            moves += [f"run {cell}"] * dice.choice([0, 1, 1, 1, 2])
        if dice.random() < 0.6:
            moves.append("run finish")
        if dice.random() < 0.2:
            moves.append("restart kernel")
    return moves


def draw_daemon_moves(seed: int) -> list[str]:
    """Return a history of applies in which a daemon gets new settings, and often no restart."""
    dice = Random(seed)
    moves = ["mode apply"]
    for _ in range(dice.randint(3, 4)):
        moves += ["edit site", "run opening", "run settings"]
        moves += dice.choice([[], [], ["run restart"], ["edit site", "run restart"]])
        moves += dice.choice([[], [], ["run finish"], ["run finish"], ["restart kernel", "mode apply"]])
    return moves
