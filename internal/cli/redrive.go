package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
)

// redriver is a queue, or its view that redrives to all readers.
type redriver interface {
	Redrive(ctx context.Context, ids ...string) error
	RedriveByReason(ctx context.Context, reason string) (uint64, error)
	RedriveAll(ctx context.Context) (uint64, error)
}

func (a *app) redriveCommand() *cobra.Command {
	var allReaders bool
	to := func(q *client.Queue) redriver {
		if allReaders {
			return q.AllReaders()
		}
		return q
	}
	cmd := a.deadLetterActionCommand(deadAction{
		name: "redrive", short: "Return dead letters to their queue, once each",
		byID: func(q *client.Queue, ctx context.Context, ids ...string) error { return to(q).Redrive(ctx, ids...) },
		byReason: func(q *client.Queue, ctx context.Context, reason string) (uint64, error) {
			return to(q).RedriveByReason(ctx, reason)
		},
		all: func(q *client.Queue, ctx context.Context) (uint64, error) { return to(q).RedriveAll(ctx) },
	})
	cmd.Flags().BoolVar(&allReaders, "all-readers", false,
		"append them as new records, which the topic's other queues and groups process again too")
	return cmd
}
