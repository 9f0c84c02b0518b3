"""The Spark session that all tests share. `dragnet` must be on PATH."""

import os
import sys

import pytest
from pyspark.sql import SparkSession


@pytest.fixture(scope="session")
def spark(tmp_path_factory):
    scratch = tmp_path_factory.mktemp("spark")
    os.environ.update(PYSPARK_PYTHON=sys.executable, SPARK_LOCAL_IP="127.0.0.1", SPARK_LOCAL_HOSTNAME="localhost")
    # Executors inherit the working directory. In this one they cannot import dragnet_spark, as on a cluster.
    os.chdir(scratch)
    settings = {
        "spark.ui.enabled": "false",
        "spark.ui.showConsoleProgress": "false",
        "spark.local.dir": str(scratch),
        "spark.sql.shuffle.partitions": "4",
        # Let several tasks write one shard, as they do for large inputs.
        "spark.sql.adaptive.advisoryPartitionSizeInBytes": "64k",
        # The optimizing compiler costs more than it saves in such a short run.
        "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    }
    # 2 threads, and 3 attempts per task.
    session = SparkSession.builder.master("local[2,3]").config(map=settings).getOrCreate()
    yield session
    session.stop()
