package backups

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// AskRelaysFunc sends a request to the relay of every state store, and returns the responses by store number. It pauses
// the relays if pauseMs is not nil. The response is nil for a store that does not exist or has failed to respond.
type AskRelaysFunc func(ctx context.Context, pauseMs *uint32) ([]*peerpb.RelayResponse, error)

// maxTransactionPause limits one pause, so that transactions resume by themselves if the backup dies.
const maxTransactionPause = time.Minute

// pauseTransactions rejects new transactions for ms milliseconds, and reports how many are still unfinished, so that a
// backup can wait for them (T16).
func (src *Source) pauseTransactions(ctx context.Context, ms uint32) (*quirev1.BackupCatalogResponse, error) {
	if d := time.Duration(ms) * time.Millisecond; d > maxTransactionPause {
		return nil, status.New(status.InvalidArgument, "transactions can be paused for at most %v at a time, got %v", maxTransactionPause, d)
	}
	if err := src.cfg.Control.Barrier(ctx); err != nil { // learn of all state stores
		return nil, err
	}
	relays, err := src.askRelays(ctx, &ms)
	if err != nil {
		return nil, err
	}
	out := &quirev1.BackupCatalogResponse{}
	for number, r := range relays {
		if r != nil {
			out.UnfinishedTransactions += r.Unfinished
			out.TransactionActivity = fmt.Appendf(out.TransactionActivity, "%d %s;", number, r.Activity)
		}
	}
	return out, nil
}
