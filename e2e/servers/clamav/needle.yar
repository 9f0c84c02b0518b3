rule needle { strings: $a = "needle" condition: $a }
