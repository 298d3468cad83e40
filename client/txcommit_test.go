package client

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

func commitInBackground(t *testing.T, c *Client) <-chan error {
	var tx Tx
	tx.Add("sums", []byte("k"), 1)
	return background(func() error { return c.Queue("orders", "q").Commit(t.Context(), &tx, "receipt") })
}

func TestCommitIsNotSentToOlderBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Level = uint32(feature.Transactions.Level() - 1)
		done := commitInBackground(t, n.client())
		n.accept()
		err := <-done
		if wantCode(t, err, status.NotSupported); !strings.Contains(err.Error(), "too old to support transactions") {
			t.Errorf("error does not name the feature: %v", err)
		}
	})
}

// The first attempt may have committed, so only some errors of a retry prove that the transaction had no effect.
func TestCommitRepeatsSameRequestAndReportsTrueOutcome(t *testing.T) {
	for last, want := range map[status.Code]status.Code{
		"": "", status.ConditionFailed: status.ConditionFailed, status.StaleReceipt: status.StaleReceipt, status.TopicNotFound: status.Unknown,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t)
			n.hello.Level = uint32(feature.Transactions.Level())
			done := commitInBackground(t, n.client())
			p := n.accept()
			first := p.next(wire.TypeCommitRequest)
			p.hangUp()
			p = n.accept()
			for _, code := range []status.Code{status.Timeout, status.Unavailable, status.Unknown, last} {
				f := p.next(wire.TypeCommitRequest)
				if !bytes.Equal(f.Message, first.Message) || !bytes.Equal(f.Payload, first.Payload) {
					t.Fatal("the retry differs from the first request")
				}
				if code == "" {
					p.send(wire.TypeCommitResponse, f.ID, &quirev1.CommitResponse{Repeated: true})
				} else {
					p.refuse(f.ID, code, "failed")
				}
			}
			if err := <-done; status.CodeOf(err) != want {
				t.Errorf("after %q: got %v, want %q", last, err, want)
			}
		})
	}
}
