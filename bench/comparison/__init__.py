"""The parts that the benchmarks share: the machine, the systems, the workloads and the reports."""

import pathlib
import sys

# For the module `nodes`.
sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
