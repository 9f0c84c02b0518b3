"""The shard function agrees with the builder."""

import json

import pytest
from support import REPOSITORY, dataset, single_machine_digest

from dragnet_spark import hash_slot, shard_of, write_source

VECTORS = json.loads((REPOSITORY / "crates/dataset/testdata/shard-vectors.json").read_text(encoding="utf-8"))

# SQL expressions that give a unique key for each `id` from -100 to 99.
KEYS = {
    "string": "concat(element_at(array('Zoë 🦀', '{', '{}', '}{', '{a', ' '), int(pmod(id, 6)) + 1), id, '}')",
    "collated string": "concat('Key', id) COLLATE UTF8_LCASE",
    "binary": "concat(X'00FF', unhex(md5(string(id))))",
    "tinyint": "tinyint(id)",
    "smallint": "smallint(id * 300)",
    "int": "int(id * 20000000)",
    "bigint": "id * 92233720368547758",
    "short decimal": "CAST(id * 1000 AS DECIMAL(9, 0))",
    "long decimal": "CAST(concat(id, repeat('0', 35)) AS DECIMAL(38, 0))",
    "geometry": "st_geomfromwkb(unhex(concat('0101000000', hex(id + 116), repeat('00', 15))))",
    "geography": "st_geogfromwkb(unhex(concat('0101000000', hex(id + 116), repeat('00', 15))))",
}


def test_published_vectors():
    assert VECTORS
    for vector in VECTORS:
        key = vector["prefix"].encode() + bytes.fromhex(vector["key_hex"])
        assert (hash_slot(key), shard_of(key, vector["shards"])) == (vector["slot"], vector["shard"]), vector


@pytest.mark.parametrize("expression", KEYS.values(), ids=KEYS.keys())
def test_builder_accepts_the_partitioning_of_each_key_type(spark, expression, tmp_path):
    rows = spark.range(-100, 100, numPartitions=1).selectExpr(f"{expression} AS key", "id")
    write_source(rows, str(tmp_path / "source"), key="key", shards=3, prefix="é:")
    columns = ["--key=key", "--value=id"]
    # The builder fails on any row in the wrong directory.
    source = ["--partitioned", "--from", tmp_path / "source", "--shards=3", "--prefix=é:"]
    [built] = dataset("build", *source, *columns, "--to", f"file://{tmp_path}/facts")
    assert (built["keys"], built["content_digest"]) == (200, single_machine_digest(rows, tmp_path, *columns))


@pytest.mark.parametrize(
    "expression", ["true", "1.5D", "1.50BD", "DATE'2026-01-01'", "now()", "INTERVAL 1 DAY", "array(1)", "NULL"]
)
def test_other_key_types_are_rejected(spark, expression, tmp_path):
    with pytest.raises(TypeError, match=r"the key column 'key' has type .*; convert it to a string"):
        write_source(spark.sql(f"SELECT {expression} AS key"), str(tmp_path / "source"), key="key", shards=3)
    assert not list(tmp_path.iterdir())


def test_shard_column_name_is_reserved(spark, tmp_path):
    with pytest.raises(ValueError, match="'dragnet_shard' is reserved"):
        write_source(spark.sql("SELECT 1 AS key, 2 AS Dragnet_Shard"), str(tmp_path / "source"), key="key", shards=3)
