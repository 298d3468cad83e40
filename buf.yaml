version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
breaking:
  use:
    - FILE
  except:
    # The generated Go packages are internal, so their import paths are not part of the protocol.
    - FILE_SAME_GO_PACKAGE
