// Rules that match many ordinary programs: imported functions, constants of well-known algorithms, and regular
// expressions without a fixed text.

rule checks_for_debugger {
    strings:
        $library = "kernel32.dll" nocase
        $function_1 = "IsDebuggerPresent"
        $function_2 = "OutputDebugString"
    condition: $library and any of ($function_*)
}

rule loads_libraries {
    strings:
        $load = /LoadLibrary(Ex)?[AW]/
        $find = "GetProcAddress" ascii wide
    condition: all of them
}

rule crc32_constants {
    strings:
        $polynomial = { 20 83 B8 ED }
        $table = { 00 00 00 00 96 30 07 77 2C 61 0E EE }
    condition: any of them
}

rule md5_or_sha1_state {
    strings:
        $a = { 01 23 45 67 }
        $b = { 89 AB CD EF }
        $c = { FE DC BA 98 }
        $d = { 76 54 32 10 }
    condition: all of them
}

rule sha256_constants { strings: $k = { 98 2F 8A 42 [0-120] 91 44 37 71 } condition: $k }
rule aes_substitution_box { strings: $box = { 63 7C 77 7B F2 6B 6F C5 } condition: $box }
rule base64_alphabet { strings: $end = "wxyz0123456789+/" ascii wide condition: $end }

rule hex_128_bits { strings: $digits = /[0-9a-fA-F]{32}/ fullword ascii wide condition: $digits }
rule hex_160_bits { strings: $digits = /[0-9a-fA-F]{40}/ fullword ascii wide condition: $digits }
rule hex_256_bits { strings: $digits = /[0-9a-fA-F]{64}/ fullword ascii wide condition: $digits }
rule long_decimal { strings: $digits = /[0-9]{18,40}/ condition: $digits }
rule card_number { strings: $number = /\b[3-6]\d{3}([ -]?\d{4}){3}\b/ condition: $number }
rule dotted_quad { strings: $address = /([0-9]{1,3}\.){3}[0-9]{1,3}/ ascii wide condition: $address }
rule date { strings: $date = /(19|20)\d\d-\d\d-\d\d/ condition: $date }
rule guid { strings: $guid = /[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/ nocase ascii wide condition: $guid }
rule web_address { strings: $url = /https?:\/\/[a-z0-9.-]{4,60}/ ascii wide condition: $url }
