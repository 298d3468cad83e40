//go:build ci

package compat

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
)

// txnBuild has stored the transactions of kafkawriter.
const txnBuild = "d1a31398"

func TestOpenKafkaTransactionSurvivesAndEnds(t *testing.T) {
	for name, commit := range map[string]bool{"commit": true, "abort": false} {
		t.Run(name, func(t *testing.T) {
			f := unpackRelease(t, txnBuild)
			b := serveReleased(t, f)
			b.checkCommitted("ledger", "0:0 committed", "1:0 committed")
			b.checkTeller(1, kerr.UnstableOffsetCommit.Code)
			b.must(b.endOpenTransaction(f, commit))
			if !commit {
				b.checkAborted()
				return
			}
			b.checkCommitted("ledger", "0:0 committed", "0:2 open", "0:3 plain", "1:0 committed", "1:2 open")
			b.checkTeller(3, 0)
		})
	}
}

func TestRestoreAbortsStoredKafkaTransaction(t *testing.T) {
	for _, source := range []string{"recovery manifest", "backup in a bucket"} {
		t.Run(source, func(t *testing.T) {
			f := restore(t, txnBuild, source)
			b := serveReleased(t, f)
			b.expect("error of a commit", b.endOpenTransaction(f, true), kerr.ProducerFenced)
			// The fetch waits for the abort in partition 0. The other participants get it at about the same time.
			b.fetch("ledger", 3, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
			for {
				list, err := b.Admin().KafkaTransactions(b.ctx, client.KafkaTransactionQuery{})
				if b.must(err); len(list.Transactions) == 0 {
					break
				}
			}
			b.checkAborted()
		})
	}
}

func (b *releasedBroker) endOpenTransaction(f fixture, commit bool) error {
	p := b.loadKafkaData(f).Open
	req := kmsg.EndTxnRequest{TransactionalID: "open", ProducerID: p.ID, ProducerEpoch: p.Epoch, Commit: commit}
	resp, err := req.RequestWith(b.ctx, b.kafka())
	b.must(err)
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (b *releasedBroker) checkAborted() {
	b.checkCommitted("ledger", "0:0 committed", "0:3 plain", "1:0 committed")
	b.checkTeller(1, 0)
}

// checkTeller checks the offset that the transactions commit, and the error code of a request that requires it to be stable.
func (b *releasedBroker) checkTeller(offset int64, code int16) {
	b.checkOffsets(map[string]map[int32]int64{"teller": {0: offset}})
	req := kmsg.OffsetFetchRequest{Group: "teller", RequireStable: true}
	resp, err := req.RequestWith(b.ctx, b.kafka())
	b.must(err)
	b.expect("error code of the stable offset", resp.Topics[0].Partitions[0].ErrorCode, code)
}
