package rewriteplan

import (
	"maps"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// withoutKey drops the records whose key is its one byte.
type withoutKey byte

func (withoutKey) Judge(*catalog.Range, *batch.Header) Verdict { return Examine }

func (k withoutKey) Keeps(_ *catalog.Range, _ *batch.Header, e *batch.Entry) bool {
	return e.Key[0] != byte(k)
}

type storedRecord struct {
	key        byte
	userBefore uint64
	appended   ident.Timestamp
}

// listLog checks that the batches form a log, and returns its records and the number of user records before each offset.
func listLog(t *rapid.T, log [][]byte) (records map[ident.Offset]storedRecord, users []uint64, chain uint64) {
	records, users = map[ident.Offset]storedRecord{}, []uint64{0}
	for _, b := range log {
		h, err := batch.Check(b)
		if err != nil || int(h.Base) != len(users)-1 || h.UserBefore != users[h.Base] || h.Chain != chain {
			t.Fatalf("the batch %+v does not continue the log: %v", h, err)
		}
		for i := range uint64(h.Count) {
			users = append(users, h.UserBefore+min(i+1, h.UserRecords()))
		}
		_ = new(batch.Thinner).Scan(b, func(e *batch.Entry) {
			records[h.Base+ident.Offset(e.Index)] = storedRecord{e.Key[0], h.UserBefore + uint64(e.Index), h.AppendTime}
		})
		chain = batch.NextChain(b)
	}
	return records, users, chain
}

func TestOutputKeepsOffsetsCountsAndTimes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var log [][]byte
		next := batch.Stamp{Epoch: 1}
		for _, keys := range rapid.SliceOfN(rapid.SliceOfN(rapid.ByteMax(1), 0, 3), 1, 20).Draw(t, "batches") {
			b, builder := batch.Hole(batch.Control, 2), batch.NewBuilder(batch.Options{})
			for _, key := range keys {
				_ = builder.Add(&batch.Record{Key: []byte{key}})
			}
			if len(keys) > 0 {
				b = builder.Finish()
			}
			next.AppendTime++
			next.Apply(b)
			h, _ := batch.ParseHeader(b)
			log, next.Base, next.UserBefore, next.Chain = append(log, b), h.End(), h.UserBefore+h.UserRecords(), batch.NextChain(b)
		}
		want, usersBefore, _ := listLog(t, log)
		topic := &catalog.Topic{Settings: catalog.Settings{Partitions: rapid.Uint32Max(1).Draw(t, "partitions")}}
		floor := ident.Offset(rapid.Uint64Max(uint64(next.Base)).Draw(t, "floor"))
		out := NewOutput(topic, &catalog.Range{
			Floor: catalog.Floor{Offset: floor}, Replacing: &catalog.ReplaceAttempt{OpenSegment: catalog.OpenSegment{Epoch: 1}},
		}, withoutKey(0), new(batch.Thinner))
		var readable ident.Offset
		for _, b := range log[:len(log)-rapid.IntRange(0, 1).Draw(t, "lost batches")] {
			h, _ := batch.ParseHeader(b)
			if err := out.Add(&h, b); err != nil {
				t.Fatal(err)
			}
			readable = h.End()
		}
		input := catalog.Seal{End: next.Base, Users: next.UserBefore, LastTime: next.AppendTime}
		seal, lost := out.Finish(&catalog.SealedSegment{Seal: input})
		batches := out.Take()
		got, users, chain := listLog(t, batches)

		maps.DeleteFunc(want, func(at ident.Offset, r storedRecord) bool { return r.key == 0 || at < floor || at >= readable })
		if input.Digest, input.Bytes = chain, seal.Bytes; !maps.Equal(got, want) || seal != input || lost != uint64(input.End-readable) {
			t.Fatalf("got %v, %+v and %d lost, want %v and %+v", got, seal, lost, want, input)
		}
		for at := range users {
			if users[at] != usersBefore[at] && (!topic.Partitioned() || at == int(floor)) {
				t.Fatalf("%d user records precede offset %d, want %d", users[at], at, usersBefore[at])
			}
		}
		if topic.Partitioned() && len(batches) > 3*len(got)+6 {
			t.Fatalf("%d records take %d batches", len(got), len(batches))
		}
	})
}
