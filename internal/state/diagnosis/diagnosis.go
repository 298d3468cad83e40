// Package diagnosis finds out why a reader, a group or a queue receives no records, and what to do about it.
//
// It holds the rules and their wording for `quire why`, the Go client and the HTTP API. It does no I/O of its own: the
// caller supplies the facts through a Source, and only those that the rules ask for are fetched.
package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/quirelog/quire/status"
)

// These constants name the possible reasons why a consumer receives no records. The values are stable.
const (
	NothingWrong = "nothing_wrong"
	Empty        = "empty"
	AtEnd        = "at_end"
	FilteredOut  = "filtered_out"
	BehindGap    = "behind_a_gap"
	Blocked      = "blocked"
	DiskFull     = "disk_full"
	Refused      = "refused"

	// The remaining causes apply to groups and queues.
	Paused         = "paused"
	NoMembers      = "no_members"
	TooManyMembers = "too_many_members"
	NoWorkers      = "no_workers"
	Held           = "held_by_consumers"
	Delayed        = "delayed"
	TooManyOpen    = "too_many_open"
	StorageQuota   = "storage_quota"
	// StuckTransactions means that committed transactions are waiting for a topic that they write to.
	StuckTransactions = "transactions_stuck"
)

// Result is a diagnosis: the reason why a consumer receives no records, an explanation and a remedy. Its JSON
// keys are stable.
type Result struct {
	Topic string `json:"topic"`
	Cause string `json:"cause"`
	// Code is the error code if the cause is a rejected request.
	Code status.Code `json:"code,omitempty"`
	What string      `json:"what"`
	Do   string      `json:"do"`
	// Also describes hot keys that slow the topic down, and a failing bucket that affects it.
	Also     string   `json:"also,omitempty"`
	Severity Severity `json:"severity"`
	// More lists the further problems of a group or queue, the most severe first.
	More []Finding `json:"more,omitempty"`
}

// Source supplies the facts about the topic that every diagnosis needs.
type Source interface {
	// Health returns the zero value if the client may not see the cluster's status.
	Health(ctx context.Context) (Health, error)
	Contents(ctx context.Context) (Contents, error)
}

// Health is the part of the cluster's status that affects a topic.
type Health struct {
	// Ranges is the number of ranges of the topic, and Blocked is how many of them reject writes.
	Blocked, Ranges int
	// FullDisks names the nodes that have no space for appends.
	FullDisks []string
	// KeyMemoryFull is set if some node rejects new keys.
	KeyMemoryFull bool
	// BucketCause and BucketRemedy are set if some nodes cannot use the bucket.
	BucketCause, BucketRemedy string
}

// Contents summarizes a topic.
type Contents struct {
	Records uint64
	// LiveKeys is set if the topic is a cache or counter and has at least one key. The topic's record count
	// cannot show that, because it excludes the records that compaction has rewritten.
	LiveKeys bool
	// Compacted is set if the topic is a cache or counter.
	Compacted bool
	// Partitioned is set if Kafka producers can write to the topic.
	Partitioned bool
	HotKeys     []HotKey
	// ReleasedBytes is the size of the segments that are only in the bucket.
	ReleasedBytes uint64
	// Bytes is the topic's size, and HoldBytes its retention-hold-bytes.
	Bytes, HoldBytes uint64
}

// HotKey is a key that receives a large share of an active range's writes. Rate is the range's write rate in
// bytes per second, and Percent is the key's share of it.
type HotKey struct {
	Key     []byte
	Rate    uint64
	Percent int
}

const waitForRecords = "wait for new records, or check the topic's producers"

// diagnose runs the checks that are common to readers, groups and queues. If they find no cause, it calls the
// given function for the specific checks. An error means that the diagnosis itself failed.
func diagnose(ctx context.Context, topic string, src Source, specific func(*Health) (Result, error)) (r Result, err error) {
	health, err := src.Health(ctx)
	if err != nil {
		return r, err
	}
	// Check for ranges that reject writes first, because a request to such a range could hang until its
	// timeout.
	if health.Blocked > 0 && len(health.FullDisks) == 0 {
		r = Result{
			Cause: Blocked,
			What:  fmt.Sprintf("%d of the topic's %d ranges have too few live replicas and reject writes", health.Blocked, health.Ranges),
			Do:    "start the nodes that `quire cluster status` reports as missing; clients then resume automatically",
		}
	} else if r, err = specific(&health); err != nil {
		return rejection(topic, err)
	}
	r.Topic, r.Also, r.Severity = topic, hotKeys(ctx, src), cmp.Or(r.Severity, severityOf(r.Cause))
	if note := bucketNote(ctx, src, &health); note != "" && r.Cause != BucketUnavailable {
		r.Also = strings.TrimSuffix(note+"; "+r.Also, "; ")
	}
	return r, nil
}

// findTopic is the remedy for a topic that is missing or hidden. The broker does not reveal which.
const findTopic = "check the name with `quire topic list`, and your tenant and permissions with `quire whoami`: a topic on which you have " +
	"no permission looks missing, and another tenant's topic is named TENANT/NAMESPACE/TOPIC; otherwise create it"

// rejection returns a Result if err itself explains why a reader receives no records, and otherwise err.
func rejection(topic string, err error) (Result, error) {
	var coded *status.Error
	if errors.As(err, &coded) {
		switch coded.Code {
		case status.TopicNotFound, status.CursorInvalid, status.CursorTopicGone, status.DataCorrupt,
			status.WrongTopicType, status.ReaderNotFound:
			remedy := status.Lookup(coded.Code).Remedy()
			if coded.Code == status.TopicNotFound {
				remedy = findTopic
			}
			return Result{Topic: topic, Cause: Refused, Severity: severityOf(Refused), Code: coded.Code, What: coded.Message, Do: remedy}, nil
		}
	}
	return Result{}, err
}

// hotKeys describes the keys that receive nearly all writes of their range. Such a key limits throughput, because only
// one worker at a time can process it.
func hotKeys(ctx context.Context, src Source) string {
	contents, err := src.Contents(ctx)
	if err != nil {
		return "" // hot keys are optional, so a failure to fetch them is ignored
	}
	var hot []string
	for _, k := range contents.HotKeys {
		hot = append(hot, fmt.Sprintf("one range receives %.1f MiB/s, %d%% of it to the hot key %q, which a split cannot spread",
			float64(k.Rate)/(1<<20), k.Percent, k.Key))
	}
	return strings.Join(hot, "; ")
}
