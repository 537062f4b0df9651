"""The training of the profile-guided build.

The compiler favours the code that runs most often here, so the weights follow real use: mostly small reads and writes.
The requests differ from those of the benchmarks in their keys, sizes and client, so that a benchmark does not measure its own training.
The release's builder has Python 3.10.
"""
