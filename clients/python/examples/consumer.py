"""python consumer.py orders --group workers

The broker's address comes from QUIRE_URL.
"""

import argparse
import sys

from quire import Quire, QuireError

parser = argparse.ArgumentParser(description="Print the records of a topic as a member of a consumer group.")
parser.add_argument("topic", nargs="?", default="orders")
parser.add_argument("--group", default="workers")
args = parser.parse_args()

try:
    with Quire() as quire:
        for record in quire.topic(args.topic).group(args.group):
            key = None if record.key is None else record.key.decode(errors="replace")
            print(key, record.text, flush=True)
except KeyboardInterrupt:
    pass
except QuireError as error:
    sys.exit(f"error: {error}")
