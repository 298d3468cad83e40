package cli

import (
	"bufio"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
)

// scanCursor is the help text about resuming a scan.
const scanCursor = "\n\nIf --max cuts the list short, the last line on stderr is a cursor; pass it to --from to\n" +
	"continue. With --json the cursor is the last line on stdout."

// scanFlags holds the flags shared by `cache scan` and `counter scan`.
type scanFlags struct {
	prefix, from string
	maxKeys      uint
}

func (f *scanFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "list only keys with this prefix")
	cmd.Flags().StringVar(&f.from, "from", "", "continue from the cursor that a previous scan printed")
	cmd.Flags().UintVar(&f.maxKeys, "max", 0, "stop after this many keys; 0 means no limit")
}

// scan fetches and prints keys page by page, up to --max. If more keys remain, it prints the cursor from which
// to resume.
func scan[T any](
	ctx context.Context, a *app, f *scanFlags,
	page func(ctx context.Context, prefix []byte, cursor string, limit int) ([]T, string, error),
	print func(*bufio.Writer, *T) error,
) error {
	out, cursor, most := bufio.NewWriter(a.stdout), f.from, int(f.maxKeys)
	for n := 0; ; {
		limit := 0
		if most > 0 {
			limit = min(most-n, client.MaxScanPage)
		}
		items, next, err := page(ctx, []byte(f.prefix), cursor, limit)
		for i := 0; i < len(items) && err == nil; i++ {
			err = print(out, &items[i])
		}
		n += len(items)
		if cursor = next; err != nil || next == "" || most > 0 && n >= most {
			if err = errors.Join(err, out.Flush()); err != nil {
				return err
			}
			return a.printCursor(next)
		}
	}
}
