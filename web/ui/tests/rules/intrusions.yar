rule PowerShell_Download_Cradle : downloader windows
{
    meta:
        description = "Script that downloads code and runs it in memory"
        severity = "high"
        technique = "T1059.001"
    strings:
        $client = "New-Object Net.WebClient" nocase
        $download = ".DownloadString(" nocase
        $run = "Invoke-Expression" nocase
    condition:
        all of them
}

rule Miner_Pool_Config : miner
{
    meta:
        description = "Configuration of a cryptocurrency miner"
        severity = "medium"
        technique = "T1496"
    strings:
        $pool = "stratum+tcp://"
        $donation = "donate-level"
    condition:
        all of them
}

rule Ransom_Note : ransomware
{
    meta:
        description = "Note that demands payment for encrypted files"
        severity = "critical"
        technique = "T1486"
    strings:
        $claim = "your files have been encrypted" nocase
        $demand = "decryption key"
    condition:
        all of them
}

rule Beacon_XOR_Config : implant windows
{
    meta:
        description = "Windows program with an XOR-encoded callback address"
        severity = "critical"
        technique = "T1027"
    strings:
        $callback = "/beacon/checkin" xor(0x01-0xff)
        $pipe = "\\\\.\\pipe\\status_"
    condition:
        uint16(0) == 0x5a4d and all of them
}
