// The feed of the Dragnet demo. Tin Lantern is fiction.

rule tin_lantern_implant : tin_lantern elf
{
    meta:
        author = "Dragnet"
        description = "Linux implant of Tin Lantern, which waits for commands"
        severity = "critical"
    strings:
        $log = "lanternd: wick trimmed"
    condition:
        uint32be(0) == 0x7f454c46 and $log
}

rule tin_lantern_settings : tin_lantern windows
{
    meta:
        author = "Dragnet"
        description = "Settings of Tin Lantern's Windows implant, with its server and the files that it collects"
        severity = "critical"
    strings:
        $section = "[lantern]"
        $server = /wick_server=[a-z0-9.\-]{4,80}/
    condition:
        filesize < 64KB and all of them
}
