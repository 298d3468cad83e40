package erasure

import (
	"cmp"
	"context"
	"fmt"

	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// The values of quirev1.KeyErasure.Stage, in order. Each names the place that is being cleared.
const (
	stageLog    = "log"
	stageQueues = "queues"
	stageDisks  = "disks"
	stageBucket = "bucket"
	stageDone   = "done"
)

// maxListedErasures limits the erasures in a response.
const maxListedErasures = 100

// KeyErasures returns the progress of a topic's erasures.
func (e *Eraser) KeyErasures(ctx context.Context, q *quirev1.KeyErasuresRequest) (*quirev1.KeyErasuresResponse, error) {
	t, err := e.current(ctx, q.Topic)
	if err != nil {
		return nil, err
	}
	info := t.Info()
	res := &quirev1.KeyErasuresResponse{Finished: info.Erased, Last: info.LastErasure(), Ticket: newTicket(info).String()}
	if q.Number > res.Last {
		return nil, status.New(status.InvalidArgument, "topic %q has no erasure %d: it has had %d", t.Name(), q.Number, res.Last)
	}
	report, down := e.askCompleter(ctx, info), e.downNodes()
	if info.KafkaTxns && info.Swept() < res.Last {
		_ = t.Log().Sync(ctx) // older views of the transactions only make the explanation older
	}
	for n := cmp.Or(q.Number, info.Erased+1); n <= cmp.Or(q.Number, res.Last) && len(res.Erasures) < maxListedErasures; n++ {
		x := progressOf(info, n, report)
		if x.Stage == stageLog {
			x.WaitingFor = awaitedTransaction(t, n)
		}
		if down != "" && x.Stage != stageBucket && x.Stage != stageDone {
			x.WaitingFor, x.NodeDown = down, true
		}
		res.Erasures = append(res.Erasures, x)
	}
	return res, nil
}

// awaitedTransaction describes an open Kafka transaction that keeps an erasure from replacing a segment, or returns "".
func awaitedTransaction(t *topics.Topic, number uint64) string {
	info := t.Info()
	if !info.KafkaTxns {
		return ""
	}
	for partition, active := range info.Partitions() {
		view, _ := t.TxnView(active)
		for _, r := range info.Chain(active) {
			n := r.SegmentsBefore(r.ErasureEnd(number))
			if view != nil && n > 0 && int64(r.KafkaOffset(r.Segments[n-1].UserBefore+r.Segments[n-1].Users)) > view.Stable {
				return fmt.Sprintf("a Kafka transaction is still open at offset %d of partition %d", view.Stable, partition)
			}
		}
	}
	return ""
}

// askCompleter returns the report of the control plane's leader, or an empty one. Whether an erasure is done never depends on it.
func (e *Eraser) askCompleter(ctx context.Context, t *catalog.Topic) *quirev1.ErasureReport {
	switch leader, ok := e.cfg.Control.Root().Leader(); {
	case !ok || t.Swept() == t.Erased:
	case leader == e.cfg.Self:
		return e.completer.report(t.ID)
	default:
		if report, err := rpc.ErasureReport.Call(ctx, e.cfg.RPC, leader, &peerpb.ReachRequest{Topic: t.ID[:]}); err == nil {
			return report
		}
	}
	return &quirev1.ErasureReport{}
}

// progressOf describes an erasure that exists.
func progressOf(t *catalog.Topic, number uint64, report *quirev1.ErasureReport) *quirev1.KeyErasure {
	if number <= t.Erased {
		return &quirev1.KeyErasure{Number: number, Stage: stageDone}
	}
	x := &t.Erasures[number-t.Erased-1]
	p := &quirev1.KeyErasure{Number: number, Keys: uint32(len(x.Keys)), RequestedUs: int64(x.Requested)}
	for _, r := range t.Ranges {
		for i := range r.SegmentsBefore(r.ErasureEnd(number)) {
			g := &r.Segments[i]
			if p.TotalBytes += g.Bytes; number <= r.Sweep.Done || number <= r.Sweep.Through && g.End <= r.Sweep.At {
				p.SweptBytes += g.Bytes
			}
		}
	}
	switch {
	case number > t.Swept():
		p.Stage = stageLog
	case x.Cleared == 0:
		p.Stage, p.WaitingFor = stageQueues, report.Queues
	case number > report.Wiped:
		p.Stage, p.WaitingFor = stageDisks, report.Disks
	default:
		p.Stage, p.WaitingFor = stageBucket, report.Bucket
	}
	return p
}

// lastCleared returns the number of the last erasure whose copies have left the queues.
func lastCleared(t *catalog.Topic) uint64 {
	n := t.Erased
	for i := 0; i < len(t.Erasures) && t.Erasures[i].Cleared != 0; i++ {
		n++
	}
	return n
}
