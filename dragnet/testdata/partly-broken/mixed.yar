import "no_such_module"

rule first { strings: $a = "first marker" condition: $a }
rule undefined { condition: nonsense }
rule dependent { condition: first and not undefined }
rule unparsed { condition: ( }
rule last { strings: $a = "last marker" condition: $a and first }
