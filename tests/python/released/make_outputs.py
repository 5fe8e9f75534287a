"""Makes the archive of what the everyday commands print. `make-with-servers` runs this."""

import pathlib
import sys
import tempfile

from everyday import FORMATS, results
from packing import pack, save


def main(file: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        place = pathlib.Path(folder)
        for output in FORMATS:
            save(place / f"{output}.json", results(output))
        pack(place, [f"{output}.json" for output in FORMATS], file)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
