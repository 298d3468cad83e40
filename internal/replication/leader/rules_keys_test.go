package leader

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// This file has the scripts for caches and counters; see ruleScripts. Unless a script names another key, it uses one in
// the lower half of the keyspace.

func (r *ruleRange) writeKey(w KeyWrite) *reply {
	if w.Key == nil {
		w.Key = keyInHalf(0)
	}
	return r.submit(w.Append(r.env.Elapsed(), nil))
}

func (r *ruleRange) mustWriteKey(w KeyWrite) keyindex.Version {
	p := r.writeKey(w)
	r.commit()
	r.topic.must(p.want("appended"))
	return p.Version
}

// wantVersion checks the result of a get. A zero version stands for a missing key.
func (r *ruleRange) wantVersion(want keyindex.Version) error {
	if got := r.FindKey(keyInHalf(0), keyindex.Version{}, new(ident.Timestamp)).Version; got != want {
		return fmt.Errorf("a get returns version %q, want %q", got, want)
	}
	return nil
}

func createKeyTwice(r *ruleRange) error {
	r.writeKey(KeyWrite{Condition: keyindex.Condition{IfAbsent: true}})
	second := r.writeKey(KeyWrite{Condition: keyindex.Condition{IfAbsent: true}})
	r.commit()
	return second.want("condition_failed")
}

func getUncommittedKey(r *ruleRange) error {
	committed := r.mustWriteKey(KeyWrite{})
	r.writeKey(KeyWrite{})
	return r.wantVersion(committed)
}

func conflictWithUncommittedWrite(r *ruleRange) error {
	r.writeKey(KeyWrite{})
	return r.writeKey(KeyWrite{Condition: keyindex.Condition{IfAbsent: true}}).want("pending")
}

// A successor with a slower clock would still return the value, unless the log shows that its time has passed.
func getExpiredKey(r *ruleRange) error {
	r.mustWriteKey(KeyWrite{Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Second)}})
	r.env.wallTime += ident.Timestamp(time.Minute.Microseconds())
	if !r.FindKey(keyInHalf(0), keyindex.Version{}, new(ident.Timestamp)).Tick {
		return errors.New("a get of an expired key does not wait for the time to be logged")
	}
	r.topic.must(r.Tick(r.topic.must))
	r.commit()
	r.env.wallTime -= ident.Timestamp(time.Minute.Microseconds())
	return r.failOver().wantVersion(keyindex.Version{})
}

func getWithoutLease(r *ruleRange) error {
	r.env.noLease = true
	if r.CheckRead(false) != NeedsQuorum {
		return errors.New("a get without a lease does not wait for a quorum")
	}
	return nil
}

func conflictWithoutLease(r *ruleRange) error {
	r.mustWriteKey(KeyWrite{})
	r.env.noLease = true
	return r.writeKey(KeyWrite{Condition: keyindex.Condition{IfAbsent: true}}).want("pending")
}

func createTruncatedKey(r *ruleRange) error {
	r.writeKey(KeyWrite{})
	r.rejectAll()
	retry := r.writeKey(KeyWrite{Condition: keyindex.Condition{IfAbsent: true}})
	r.commit()
	return retry.want("appended")
}

func getAfterSplitAndFailover(r *ruleRange) error {
	version := r.mustWriteKey(KeyWrite{})
	lower, _ := r.split()
	return lower.failOver().wantVersion(version)
}

// The key is overwritten between two copy steps, of which the first found its old value live.
func putDuringCompaction(r *ruleRange) error {
	r.mustWriteKey(KeyWrite{})
	r.mustWriteKey(KeyWrite{Key: []byte("other")})
	r.openSegment()
	c := r.Compact(r.entry.ID)
	r.copyBatch(c, r.env.batches[0])
	newest := r.mustWriteKey(KeyWrite{})
	r.copyBatch(c, r.env.batches[1])
	var last keyindex.Version
	for _, b := range r.env.batches {
		var records batch.Reader
		r.topic.must(records.Reset(b))
		for records.Next() {
			if v := records.Record(); bytes.Equal(v.Key, keyInHalf(0)) {
				last = keyindex.VersionOf(records.Header(), v)
			}
		}
	}
	if last != newest {
		return fmt.Errorf("the key's last record in the log has version %v, want %v", last, newest)
	}
	return r.failOver().wantVersion(newest)
}

func (r *ruleRange) copyBatch(c *Compaction, b []byte) {
	sources := make([]keyindex.Source, 1)
	r.topic.must(sources[0].Reset(r.entry.ID, b))
	_, _, err := c.Copy(sources, r.topic.must)
	r.topic.must(err)
	r.commit()
}

func trimSharedParent(r *ruleRange) error {
	r.mustWriteKey(KeyWrite{})
	lower, upper := r.split()
	if got := upper.Sharers(r.topic.entry, r.entry.ID); !slices.Equal(got, []ident.RangeID{lower.entry.ID}) {
		return fmt.Errorf("the upper child asks %v before it trims the parent, want the lower child", got)
	}
	if to := lower.FreeOf(r.entry.ID); to != 0 {
		return fmt.Errorf("the lower child releases the parent up to %d, although its key is there", to)
	}
	return nil
}

// The value stays in the parent, whose trim is refused as if the other child needed it. If the child trimmed its
// tombstone, the next recovery would bring the value back.
func compactTombstoneInChild(r *ruleRange) error {
	r.mustWriteKey(KeyWrite{})
	child, _ := r.split()
	child.mustWriteKey(KeyWrite{Change: KeyDelete})
	child.openSegment()
	child.SkipGrace()
	c := child.Compact(child.entry.ID)
	for range 100 {
		step, err := c.Next()
		r.topic.must(err)
		switch {
		case step.Do == Finished:
			return nil
		case step.Do == Trim && step.Range == child.entry.ID:
			return errors.New("compaction trims the tombstone while the parent has the value")
		case step.Do == Trim:
			c.Trimmed(false)
		}
		child.commit()
	}
	r.topic.t.Fatal("the compaction does not finish")
	return nil
}

func addTwice(r *ruleRange) error {
	r.writeKey(KeyWrite{Change: KeyAdd, Delta: 1})
	second := r.writeKey(KeyWrite{Change: KeyAdd, Delta: 2})
	r.commit()
	if second.Sum != 3 {
		return fmt.Errorf("the sum of 1 and 2 is %d", second.Sum)
	}
	return nil
}
