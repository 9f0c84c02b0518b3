
rule tin_lantern_first_shell : tin_lantern webshell php
{
    meta:
        author = "Dragnet"
        description = "First revision of Tin Lantern's web shell, which generic rules miss because it has no eval"
        severity = "critical"
    strings:
        $loader = /tl1_unwrap\(WICK_KEY_[0-9A-F]{4}\)/
    condition:
        filesize < 1MB and $loader
}
