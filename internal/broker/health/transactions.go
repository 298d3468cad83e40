package health

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// stuckTargets returns the topics that transactions are waiting for, according to the relays that respond in time.
func (rp *Reporter) stuckTargets(ctx context.Context) (stuck []*peerpb.StuckTarget) {
	relays, _ := rp.cfg.AskRelays(ctx, nil) // the status reports a store without a leader as a blocked topic
	for _, r := range relays {
		stuck = append(stuck, r.GetStuck()...)
	}
	return stuck
}

// transactionProblems returns one problem for all stuck transactions, which names the topic that they have waited
// for the longest.
func (s *ClusterStatus) transactionProblems() []*problem {
	if len(s.stuck) == 0 {
		return nil
	}
	worst, waiting := s.stuck[0], uint64(0)
	for _, t := range s.stuck {
		if t.ForMs > worst.ForMs {
			worst = t
		}
	}
	for _, t := range s.stuck {
		if t.Topic == worst.Topic {
			waiting += t.Transactions
		}
	}
	subject := fmt.Sprintf("%d transactions are", waiting)
	if waiting == 1 {
		subject = "1 transaction is"
	}
	return []*problem{{
		Kind: "transactions_stuck", Critical: true, Topic: worst.Topic, Summary: subject + " waiting for topic " + worst.Topic,
		Cause: fmt.Sprintf("the topic has not accepted writes for %v: %s",
			(time.Duration(worst.ForMs) * time.Millisecond).Round(time.Second), strings.TrimSuffix(worst.Error, ".")),
		Remedy: "make the topic writable, and the transactions finish automatically; " +
			"deleting the topic also ends the wait, but destroys its records and their writes to it",
	}}
}
