from importlib.metadata import PackageNotFoundError, version

try:
    __version__ = version("quirelog")
except PackageNotFoundError:  # imported from a source tree
    __version__ = "0"
