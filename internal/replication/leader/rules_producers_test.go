package leader

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/producers"
)

// This file has the scripts for idempotent producers; see ruleScripts.

// producerBatch describes a batch of a producer that has seen no acknowledgement.
type producerBatch struct {
	session, prev uint64
	sequences     []uint64
	half          int // the index in ruleHalves of the records' key
}

var (
	firstBatch  = producerBatch{session: 1, sequences: []uint64{1}}
	secondBatch = producerBatch{session: 1, sequences: []uint64{2}, prev: 1}
	upperBatch  = producerBatch{session: 1, sequences: []uint64{2}, half: 1}
)

func (r *ruleRange) send(p producerBatch) *reply {
	b := batch.NewBuilder(batch.Options{Producer: &batch.Producer{
		ID: producers.RandomID([16]byte{}), Session: p.session, First: p.sequences[0], Prev: p.prev, KeyRange: ruleHalves[p.half],
	}})
	for _, n := range p.sequences {
		r.topic.must(b.Add(&batch.Record{Key: keyInHalf(p.half), Sequence: n}))
	}
	a, err := Accept(r.topic.entry, true, b.Finish(), r.env.Elapsed(), nil)
	r.topic.must(err)
	return r.submit(a)
}

func (r *ruleRange) sendAndCommit(p producerBatch) *reply {
	defer r.commit()
	return r.send(p)
}

func (r *ruleRange) mustAppend(p producerBatch) { r.topic.must(r.sendAndCommit(p).want("appended")) }

func retryCommittedBatch(r *ruleRange) error {
	r.mustAppend(firstBatch)
	return r.sendAndCommit(firstBatch).want("duplicate")
}

func retryInLargerBatch(r *ruleRange) error {
	r.mustAppend(firstBatch)
	return r.sendAndCommit(producerBatch{session: 1, sequences: []uint64{1, 2}}).want("partial_duplicate")
}

func loseOneBatch(r *ruleRange) error {
	r.mustAppend(firstBatch)
	return r.sendAndCommit(producerBatch{session: 1, sequences: []uint64{3}, prev: 2}).want("out_of_order")
}

func sendFromOlderSession(r *ruleRange) error {
	r.mustAppend(firstBatch)
	r.mustAppend(producerBatch{session: 2, sequences: []uint64{1}})
	return r.sendAndCommit(secondBatch).want("producer_fenced")
}

func retryUncommittedBatch(r *ruleRange) error {
	r.send(firstBatch)
	return r.send(firstBatch).want("pending")
}

func retryTruncatedBatch(r *ruleRange) error {
	r.send(firstBatch)
	r.rejectAll()
	return r.sendAndCommit(firstBatch).want("appended")
}

func retryAfterTrimAndFailover(r *ruleRange) error {
	r.mustAppend(firstBatch)
	r.openSegment()
	r.entry.Start, r.entry.Segments = r.entry.End(), nil
	return r.failOver().sendAndCommit(firstBatch).want("duplicate")
}

func retryAfterSplit(r *ruleRange) error {
	r.mustAppend(firstBatch)
	r.mustAppend(upperBatch)
	lower, upper := r.split()
	return errors.Join(lower.sendAndCommit(firstBatch).want("duplicate"), upper.sendAndCommit(upperBatch).want("duplicate"))
}

func retryAfterMerge(r *ruleRange) error {
	lower, upper := r.split()
	lower.mustAppend(firstBatch)
	upper.mustAppend(upperBatch)
	merged := r.topic.addRange(keyspace.Full(), lower, upper)
	return errors.Join(merged.sendAndCommit(firstBatch).want("duplicate"), merged.sendAndCommit(upperBatch).want("duplicate"))
}

// The old leader learns of a split before it notices the failover. Its state lacks its successor's batch.
func inheritFromDeposedLeader(r *ruleRange) error {
	r.mustAppend(firstBatch)
	r.failOver().mustAppend(secondBatch)
	lower, _ := r.split()
	return lower.sendAndCommit(secondBatch).want("duplicate")
}

// Of two children, only the lower has a sealed segment, and thus a snapshot that is known to be committed.
func trimOnlySnapshot(r *ruleRange) error {
	r.mustAppend(firstBatch)
	lower, upper := r.split()
	lower.openSegment()
	if got := r.SnapshotHolders(r.topic.entry, r.entry); !slices.Equal(got, []*catalog.Range{upper.entry}) {
		return fmt.Errorf("the parent's trim waits for the snapshots of %v, want only the upper child's", got)
	}
	return nil
}
