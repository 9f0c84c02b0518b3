#!/usr/bin/env bash
# Converts the output of tools/components.sh to a software bill of materials (SBOM) in CycloneDX JSON. The SBOM has no
# date, so the same input gives the same bytes.
#
#   tools/components.sh dragnet | tools/sbom.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

version=$(sed -n '/^\[workspace.package\]/,/^$/ s/^version = "\(.*\)"/\1/p' Cargo.toml)
awk -v dragnet="$version" '
    BEGIN {
        print "{\n  \"bomFormat\": \"CycloneDX\", \"specVersion\": \"1.5\", \"version\": 1,"
        printf "  \"metadata\": {\"component\": {\"type\": \"application\", \"name\": \"dragnet\", \"version\": \"%s\"}},\n", dragnet
        printf "  \"components\": ["
    }
    FILENAME == "Cargo.lock" {
        if (/^name = /) name = $2
        if (/^version = /) version = $2
        if (/^checksum = /) checksums[name, version] = $2
        next
    }
    {
        printf "%s\n    {\"type\": \"library\", \"bom-ref\": \"%s\", \"purl\": \"%s\", \"name\": \"%s\"", separator, $1, $1, $2
        if ($3 != "") printf ", \"version\": \"%s\"", $3
        if ($4 != "") printf ", \"licenses\": [{\"expression\": \"%s\"}]", $4
        if (/^pkg:cargo\//) printf ", \"hashes\": [{\"alg\": \"SHA-256\", \"content\": \"%s\"}]", checksums[$2, $3]
        printf "}"
        separator = ","
    }
    END { print "\n  ]\n}" }
' FS='"' Cargo.lock FS='|' -
