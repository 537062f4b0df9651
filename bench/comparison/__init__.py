"""What bench/run and bench/failover are made of: the machine, the systems, what is done to them, and how results are written down."""

import pathlib
import sys

# For the module `nodes`.
sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
