"""The keywords of OpenSSH's client configuration, in lower case. Source: ssh_config(5), and readconf.c."""

_SWITCH = ("yes", "no", "true", "false")

CHOICES = {
    "canonicalizefallbacklocal": _SWITCH,
    "canonicalizehostname": (*_SWITCH, "always"),
    "identitiesonly": _SWITCH,
    "proxyusefdpass": _SWITCH,
}
"""Keywords with a fixed set of values."""

SINGLE = {
    *("canonicalizemaxdots", "connecttimeout", "hostkeyalias", "hostname", "identityagent", "ignoreunknown", "port"),
    *("revokedhostkeys", "tag", "user"),
}
"""Other keywords with one argument."""

LISTS = {"certificatefile", "identityfile"}
"""Keywords with one argument, of which every line counts, not only the first."""

USED = {
    *CHOICES,
    *SINGLE,
    *LISTS,
    *("canonicaldomains", "globalknownhostsfile", "host", "include", "match", "proxycommand", "proxyjump"),
    "userknownhostsfile",
}
"""The keywords that are evaluated."""

ALIASES = {"identityfile2": "identityfile"}
"""Former names of keywords."""

OTHER_TRUST = {
    "gssapikeyexchange": ("no", "false"),
    "knownhostscommand": ("none",),
    "nohostauthenticationforlocalhost": ("no", "false"),
    "stricthostkeychecking": ("yes", "true", "ask"),
    "verifyhostkeydns": ("no", "false", "ask"),
}
"""Ignored keywords by which `ssh` accepts a host that is in no file, each with the values that switch that off."""

_IGNORED = """
addkeystoagent addressfamily afstokenpassing batchmode bindaddress bindinterface canonicalizepermittedcnames
casignaturealgorithms challengeresponseauthentication channeltimeout checkhostip cipher ciphers clearallforwardings
compression compressionlevel connectionattempts controlmaster controlpath controlpersist
dsaauthentication dynamicforward enableescapecommandline enablesshkeysign escapechar exitonforwardfailure fallbacktorsh
fingerprinthash forkafterauthentication forwardagent forwardx11 forwardx11timeout forwardx11trusted gatewayports
globalknownhostsfile2 gssapiauthentication gssapiclientidentity gssapidelegatecredentials gssapikexalgorithms
gssapikeyexchange gssapirenewalforcesrekey gssapiserveridentity gssapitrustdns hashknownhosts
hostbasedacceptedalgorithms hostbasedauthentication hostbasedkeytypes hostkeyalgorithms ipqos
kbdinteractiveauthentication kbdinteractivedevices keepalive kerberosauthentication kerberostgtpassing kexalgorithms
knownhostscommand localcommand localforward loglevel logverbose macs nohostauthenticationforlocalhost
numberofpasswordprompts obscurekeystroketiming passwordauthentication permitlocalcommand permitremoteopen
pkcs11provider preferredauthentications protocol protocolkeepalives pubkeyacceptedalgorithms pubkeyacceptedkeytypes
pubkeyauthentication refuseconnection rekeylimit remotecommand remoteforward requesttty requiredrsasize
rhostsauthentication rhostsrsaauthentication rsaauthentication rsaminsize securitykeyprovider sendenv
serveralivecountmax serveraliveinterval sessiontype setenv setuptimeout skeyauthentication smartcarddevice stdinnull
streamlocalbindmask streamlocalbindunlink stricthostkeychecking syslogfacility tcpkeepalive tisauthentication tunnel
tunneldevice updatehostkeys useblacklistedkeys usekeychain useprivilegedport userknownhostsfile2 useroaming usersh
verifyhostkeydns versionaddendum visualhostkey warnweakcrypto xauthlocation
"""
IGNORED = frozenset(_IGNORED.split())
"""The keywords that are accepted and have no effect, with those that Debian, Red Hat and Apple add."""
