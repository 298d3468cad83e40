package client

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

func TestOlderBrokerRedrivesByJobIDAndListsRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.Level = uint32(feature.JobLists.Level() - 1)
		q, place := n.client().Queue("t", "q"), keyindex.Place{Range: 1, Offset: 7}
		done := background(func() error { return q.Redrive(t.Context(), queue.RecordID(ident.TopicID{}, place, 1)) })
		p := n.accept()
		p.send(wire.TypeJobResponse, p.next(wire.TypeJobRequest).ID, &quirev1.JobResponse{DeadLetter: queue.LetterID(place, 0)})
		f, m := p.next(wire.TypeSettleDeadLettersRequest), &quirev1.SettleDeadLettersRequest{}
		if err := m.UnmarshalVT(f.Message); err != nil || !slices.Equal(m.Ids, []string{queue.LetterID(place, 0)}) {
			t.Errorf("the request has the IDs %q: %v", m.Ids, err)
		}
		p.send(wire.TypeSettleDeadLettersResponse, f.ID, &quirev1.SettleDeadLettersResponse{})
		want(t, <-done, nil)

		var retrying []PeekedJob
		done = background(func() (err error) {
			retrying, err = Collect(q.Jobs(t.Context(), ListRetrying))
			return err
		})
		p.send(wire.TypePeekQueueResponse, p.next(wire.TypePeekQueueRequest).ID, &quirev1.PeekQueueResponse{
			Records: []*quirev1.PeekedRecord{{Record: &quirev1.QueueRecord{Id: "delayed"}}, {Record: &quirev1.QueueRecord{Id: "retrying", Attempt: 1}}},
		})
		if err := <-done; err != nil || len(retrying) != 1 || retrying[0].ID != "retrying" {
			t.Errorf("retrying jobs: %v, %v", retrying, err)
		}

		_, err := Collect(q.Jobs(t.Context(), ListReady))
		wantCode(t, err, status.NotSupported)
		_, err = Collect(q.SearchDeadLetters(t.Context(), DeadLetterQuery{}))
		wantCode(t, err, status.NotSupported)
	})
}
