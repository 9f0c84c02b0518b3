rule valid { strings: $a = "valid marker" condition: $a }
