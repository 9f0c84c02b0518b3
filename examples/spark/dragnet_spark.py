"""Builds Dragnet datasets from Spark DataFrames.

`build_dataset` turns a DataFrame into an announced version, and needs `dragnet` on the driver and the executors.
`write_source` only writes the partitioned source, for a BatchDataset or another batch runner to build from.

Copy this file next to your job. It needs only PySpark, and executors do not need a copy.
See docs/key-value/spark.md in the Dragnet repository.
"""

import binascii
import itertools
import json
import os
import posixpath
import re
import subprocess
import sys
import uuid
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from urllib.parse import unquote, urlsplit

from pyspark import cloudpickle
from pyspark.errors import AnalysisException
from pyspark.sql import Column, DataFrame, SparkSession, functions, types

SHARD_COLUMN = "dragnet_shard"
HASH_SLOTS = 16384
MAX_SHARDS = 4096
# The subdirectories of a dataset that hold its versions and their sequence numbers.
_DATASET_DIRS = ("sequences", "versions")

# Makes Spark send this module's code with each task, instead of importing the module on the executor.
cloudpickle.register_pickle_by_value(sys.modules[__name__])  # type: ignore[no-untyped-call]


class BuildError(Exception):
    """A row has no key, or a `dragnet` command failed."""


@dataclass(frozen=True)
class Version:
    """A built dataset version."""

    name: str
    content_digest: str
    keys: int
    announced: bool


def build_dataset(
    rows: DataFrame,
    *,
    source: str,
    to: str,
    key: str,
    shards: int,
    value: str | None = None,
    prefix: str = "",
    overwrite: bool = False,
    options: Sequence[str] = (),
    dragnet: str = "dragnet",
) -> Version:
    """Builds and announces a version of the dataset at the URL `to`.

    Writes `rows` to `source` as `write_source` does, builds each shard in a Spark task, and assembles the version on
    the driver. Tasks may be retried or run twice. The source is not deleted afterwards.

    Args:
        rows: The rows, with unique keys.
        source: An s3a://, s3:// or gs:// URL, or a directory that the driver and all executors share.
        to: The dataset URL, as for `dragnet dataset build --to`.
        key: The key column.
        shards: The number of shards, and of build tasks.
        value: The value column. Default: all columns except the key, as one JSON object.
        prefix: The prefix that clients prepend to keys.
        overwrite: Whether to delete everything in `source` first. Otherwise it must not exist. Refused if `source`
            overlaps `to` or holds any dataset.
        options: Further arguments for every `dragnet dataset build`, such as `["--memory", "2GiB"]`.
        dragnet: The name or path of the program, on the driver and on the executors.

    Raises:
        ValueError: If an argument is invalid.
        TypeError: If the key column has an unsupported type.
        BuildError: If the build fails.
    """
    spark_source, dragnet_source = _source_locations(source)
    if overwrite and _overlaps(dragnet_source, to):
        raise ValueError(
            f"source {source!r} overlaps the dataset {to!r}, so overwrite=True could delete its versions; "
            "choose a separate directory for source"
        )
    if value is not None:
        rows = rows.select(*(_column(rows, name) for name in dict.fromkeys([key, value])))
    # The `--flag=text` form also works for text that starts with a dash.
    command = [
        *(dragnet, "--json", "dataset", "build", "--partitioned", "--format=parquet", f"--from={dragnet_source}"),
        *(f"--to={to}", f"--key={key}", "--value-json" if value is None else f"--value={value}"),
        *(f"--shards={shards}", f"--prefix={prefix}", f"--build-id=spark-{uuid.uuid4().hex}", *options),
    ]
    _run([dragnet, "--version"])  # report a missing program before the expensive part
    write_source(rows, spark_source, key=key, shards=shards, prefix=prefix, overwrite=overwrite)

    def build_shard(row: types.Row) -> None:
        _run([*command, f"--part={row.id}"])

    with _unwrap_task_errors():
        rows.sparkSession.range(shards, numPartitions=shards).foreach(build_shard)
    built = json.loads(_run([*command, "--finish"]))
    return Version(built["version"], built["content_digest"], built["keys"], built["announced"])


def write_source(
    rows: DataFrame, source: str, *, key: str, shards: int, prefix: str = "", overwrite: bool = False
) -> None:
    """Writes `rows` to `source` as Parquet, with one directory per shard and a `_SUCCESS` marker.

    `source` is any location that Spark can write. The other arguments and the errors are those of `build_dataset`.
    The build must use the same `key`, `shards` and `prefix`.
    """
    _check_shards(shards)
    if not source:
        raise ValueError("source is empty; name a directory or a URL")
    if SHARD_COLUMN in (name.lower() for name in rows.columns):
        raise ValueError(f"the column name {SHARD_COLUMN!r} is reserved; rename or drop that column")
    if overwrite and (found := _local_dataset_at(source) or _dataset_at(rows.sparkSession, source)):
        raise ValueError(
            f"overwrite=True would delete files of the dataset in {found}; choose a separate directory for source"
        )
    prefix_bytes = prefix.encode()

    def shard_of_key(stored_key: bytes | None) -> int:
        if not stored_key:
            raise BuildError(f"the key column {key!r} has a null or empty value; filter out those rows")
        return shard_of(prefix_bytes + stored_key, shards)

    shard = functions.udf(shard_of_key, types.IntegerType(), useArrow=False)(_stored_key(rows, key))
    # Unlike `repartition`, rebalancing lets several tasks write one large shard.
    writer = rows.withColumn(SHARD_COLUMN, shard).hint("rebalance", SHARD_COLUMN).write
    # Override session settings that would keep an earlier run's rows in a shard that is now empty, or omit the marker.
    writer = writer.option("partitionOverwriteMode", "static")
    writer = writer.option("mapreduce.fileoutputcommitter.marksuccessfuljobs", "true")
    with _unwrap_task_errors():
        writer.parquet(source, mode="overwrite" if overwrite else "errorifexists", partitionBy=SHARD_COLUMN)


def hash_slot(key: bytes) -> int:
    """Returns the Redis Cluster hash slot of a key, including its prefix."""
    tag, closing_brace, _ = key.partition(b"{")[2].partition(b"}")
    return binascii.crc_hqx(tag if tag and closing_brace else key, 0) % HASH_SLOTS


def shard_of(key: bytes, shards: int) -> int:
    """Returns the shard that holds a key, including its prefix."""
    _check_shards(shards)
    return ((hash_slot(key) + 1) * shards - 1) // HASH_SLOTS


def _check_shards(shards: int) -> None:
    if not isinstance(shards, int) or not 1 <= shards <= MAX_SHARDS:
        raise ValueError(f"shards must be an integer from 1 to {MAX_SHARDS}, not {shards!r}")


def _column(rows: DataFrame, name: str) -> Column:
    """Returns a column by its exact name. Spark alone would ignore case and treat a dot as a field access."""
    if rows.columns.count(name) != 1:
        raise ValueError(f"expected exactly one column named {name!r}; the columns are {rows.columns}")
    return rows["`" + name.replace("`", "``") + "`"]


def _stored_key(rows: DataFrame, key: str) -> Column:
    """Returns the bytes that Dragnet stores for each key: binary as it is, text as UTF-8, and integers as digits."""
    column = _column(rows, key)
    kind = rows.schema[key].dataType
    if isinstance(kind, types.BinaryType):
        return column
    if kind.typeName() in ("geometry", "geography"):  # by name, because older releases of PySpark lack the classes
        return functions.call_function("st_asbinary", column)
    is_text = isinstance(kind, types.StringType | types.CharType | types.VarcharType)
    is_integer = isinstance(kind, types.IntegralType) or (isinstance(kind, types.DecimalType) and kind.scale == 0)
    if is_text or is_integer:
        return column.cast("string").cast("binary")
    raise TypeError(
        f"the key column {key!r} has type {kind.simpleString()}; "
        "convert it to a string, binary, integer or decimal with scale 0"
    )


def _source_locations(source: str) -> tuple[str, str]:
    """Returns the location of a source as Spark names it and as Dragnet names it."""
    scheme, is_url, rest = source.partition("://")
    if not is_url or (scheme == "file" and rest.startswith("/")):
        path = rest if is_url else source
        if not path:
            raise ValueError("source is empty; name a directory or a URL")
        # Without the scheme, Spark would use its default file system, which may be HDFS.
        return f"file://{os.path.abspath(path)}", os.path.abspath(path)
    if scheme in ("s3a", "s3", "gs"):
        return source, source
    raise ValueError(f"unsupported source {source!r}; use an s3a://, s3:// or gs:// URL, or a shared directory")


def _overlaps(source: str, to: str) -> bool:
    """Returns whether a source, as Dragnet names it, is the dataset `to`, contains it or lies within it."""
    url = urlsplit(to)
    to_place = _place(url.scheme, url.netloc, unquote(url.path))
    scheme, is_url, rest = source.partition("://")
    bucket, _, path = rest.partition("/")
    source_place = _place(scheme, bucket, path) if is_url else _place("file", "", source)
    return source_place.is_relative_to(to_place) or to_place.is_relative_to(source_place)


def _place(scheme: str, bucket: str, path: str) -> PurePosixPath:
    """Returns a path that is the same for all spellings of one location."""
    if scheme in ("", "file"):
        return PurePosixPath("file", os.path.realpath(path).lstrip("/"))
    service = "s3" if scheme == "s3a" else scheme
    return PurePosixPath(service, bucket.lower(), posixpath.normpath("/" + path).lstrip("/"))


def _local_dataset_at(source: str) -> Path | None:
    """Returns a dataset that would lose files if `source` were deleted. Resolves links, but only sees local files."""
    path = re.sub(r"^file:(//(localhost)?)?", "", source)
    if "://" in path:
        return None

    def is_dataset(directory: Path) -> bool:
        return all(os.path.isdir(directory / name) for name in _DATASET_DIRS)

    real = Path(os.path.realpath(path))
    above = (part.parent for part in (real, *real.parents) if part.name in _DATASET_DIRS)
    below = (Path(directory) for directory, _, _ in os.walk(real))
    return next(filter(is_dataset, itertools.chain(above, below)), None)


def _dataset_at(spark: SparkSession, source: str) -> str | None:
    """Returns a dataset that would lose files if `source` were deleted.

    Lists files through Spark, so that it uses the same file system and credentials as the write.
    """
    # Not `urlsplit`, because `?` and `#` are ordinary characters in Spark's paths.
    root = url[0] if (url := re.match(r"[a-zA-Z][\w+.-]*:(//[^/]*)?", source)) else ""
    path = PurePosixPath(posixpath.normpath(source.removeprefix(root) or "/"))
    above = (part.parent / "sequences" for part in (path, *path.parents) if part.name in _DATASET_DIRS)
    for directory in dict.fromkeys([*above, path]):
        for file in _json_files(spark, root + re.sub(r"[\\*?\[\]{}]", r"\\\g<0>", str(directory))):
            if found := re.fullmatch(r"(.*)/sequences/\d{6,}\.json", file):
                return unquote(found[1])
    return None


def _json_files(spark: SparkSession, glob: str) -> list[str]:
    """Returns the URLs of the JSON files at any depth below the paths that match `glob`."""
    # By default, Spark skips directories whose names start with `_` or `.`.
    options = {"recursiveFileLookup": "true", "pathGlobFilter": "*.json", "ignoredPathSegmentRegex": ""}
    try:
        return spark.read.format("binaryFile").options(**options).load(glob).inputFiles()
    except AnalysisException as error:
        if str(error).startswith("[PATH_NOT_FOUND]"):  # PySpark 3 lacks `getCondition`
            return []
        raise


def _run(command: Sequence[str]) -> str:
    """Runs `dragnet` and returns its standard output. Warnings go to this process's log."""
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8", errors="replace", check=False
        )
    except OSError as error:
        raise BuildError(
            f"failed to run {command[0]!r}: {error.strerror}; install Dragnet on the driver and on every executor"
        ) from None
    if done.returncode != 0:
        output = " ".join(line.strip() for line in (done.stderr + done.stdout).splitlines())
        raise BuildError(f"dragnet {command[-1]} exited with code {done.returncode}: {output}")
    sys.stderr.write(done.stderr)
    return done.stdout


@contextmanager
def _unwrap_task_errors() -> Iterator[None]:
    """Raises a task's `BuildError` on the driver. Spark passes it on only as text, inside a long stack trace."""
    try:
        yield
    except Exception as error:
        if found := re.search(r"^[\w.]*BuildError: (.+)", str(error), re.MULTILINE):
            raise BuildError(found[1]) from None
        raise
