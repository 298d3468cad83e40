package client

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// KeyErasureStage names the place from which an erasure is removing records.
type KeyErasureStage string

// The stages of a [KeyErasure], in order.
const (
	// ErasingLog means that segments are being rewritten. Some of the records can still be read.
	ErasingLog KeyErasureStage = "log"
	// ErasingQueues means that queues are deleting their copies, such as dead letters.
	ErasingQueues KeyErasureStage = "queues"
	// ErasingDisks means that no client can read the records, and nodes are deleting their bytes.
	ErasingDisks KeyErasureStage = "disks"
	// ErasingBucket means that only the cluster's bucket may still have them.
	ErasingBucket KeyErasureStage = "bucket"
	// ErasingDone means that no node and no object of the cluster has them. Earlier backups still do.
	ErasingDone KeyErasureStage = "done"
)

// KeyErasure is the progress of [Admin.EraseKeys]. Once it is done, only Number and Stage are set.
type KeyErasure struct {
	// Number counts the topic's erasures from 1. They finish in this order.
	Number    uint64
	Stage     KeyErasureStage
	Keys      int
	Requested time.Time
	// SweptBytes of the log's TotalBytes no longer have the records.
	SweptBytes, TotalBytes uint64
	// WaitingFor describes what delays the stage, such as a node that is down. It may be empty.
	WaitingFor string
	// NodeDown is set if the erasure cannot finish until a node returns or is removed.
	NodeDown bool
}

// Done reports whether the erasure is complete.
func (e KeyErasure) Done() bool { return e.Stage == ErasingDone }

// KeyRecords is the result of [Admin.PreviewEraseKeys].
type KeyRecords struct {
	// Records counts the keys' readable records in the log, without the copies in queues.
	Records uint64
	// Keys is the number of distinct keys that have any.
	Keys int
}

const (
	// maxErasureKeys is the brokers' limit for one request.
	maxErasureKeys = 3000
	// erasurePollInterval is how often AwaitKeyErasure asks for the progress.
	erasurePollInterval = 250 * time.Millisecond
)

// PreviewEraseKeys counts the records that [Admin.EraseKeys] would remove, and changes nothing. A broker reads the whole topic for
// every 3,000 keys.
func (a *Admin) PreviewEraseKeys(ctx context.Context, topic string, keys ...[]byte) (found KeyRecords, err error) {
	if keys, err = distinctKeys(keys); err != nil {
		return found, err
	}
	for part := range slices.Chunk(keys, maxErasureKeys) {
		req, seen := &quirev1.CountKeysRequest{Topic: topic, Keys: part}, map[int]bool{}
		for more := true; more; more = req.From != "" {
			var resp quirev1.CountKeysResponse
			if err := a.c.request(ctx, req, &resp, "counting records in topic "+topic); err != nil {
				return KeyRecords{}, err
			}
			for i, n := range resp.Records {
				if found.Records += n; n > 0 {
					seen[i] = true
				}
			}
			req.From = resp.Next
		}
		found.Keys += len(seen)
	}
	return found, nil
}

// EraseKeys starts to remove all records of the keys from a log topic, with their copies in queues, on disks and in the cluster's bucket.
// It covers the records that were acknowledged before the call, and none that are sent after it has succeeded. It requires the permission
// manage. The brokers finish the erasure by themselves; [Admin.AwaitKeyErasure] waits for that.
//
// Each erasure reads the whole topic, so pass many keys at once. More than 3,000 become several erasures, and the result is the one that
// finishes last. After an error, some of them may have started.
func (a *Admin) EraseKeys(ctx context.Context, topic string, keys ...[]byte) (e KeyErasure, err error) {
	if keys, err = distinctKeys(keys); err != nil {
		return e, err
	}
	for part := range slices.Chunk(keys, maxErasureKeys) {
		list, err := a.keyErasures(ctx, topic, 0)
		if err != nil {
			return KeyErasure{}, err
		}
		var resp quirev1.EraseKeysResponse
		req := &quirev1.EraseKeysRequest{Topic: topic, Keys: part, Ticket: list.Ticket}
		if err := a.c.request(ctx, req, &resp, "erasing keys of topic "+topic); err != nil {
			return KeyErasure{}, err
		}
		e = keyErasureOf(resp.Erasure)
	}
	return e, nil
}

// distinctKeys validates all keys before any is erased, and removes the duplicates.
func distinctKeys(keys [][]byte) ([][]byte, error) {
	if len(keys) == 0 {
		return nil, status.New(status.InvalidArgument, "an erasure needs at least one key")
	}
	for i, key := range keys {
		if key == nil {
			return nil, status.New(status.InvalidArgument, "key %d is nil: records without a key cannot be erased", i+1)
		}
		if len(key) > record.MaxKey {
			return nil, status.New(status.InvalidArgument, "key %d has %d bytes, but a key has at most %d", i+1, len(key), record.MaxKey)
		}
	}
	return slices.CompactFunc(slices.SortedFunc(slices.Values(keys), bytes.Compare), bytes.Equal), nil
}

// KeyErasures returns the oldest 100 unfinished erasures of a topic.
func (a *Admin) KeyErasures(ctx context.Context, topic string) (list []KeyErasure, err error) {
	resp, err := a.keyErasures(ctx, topic, 0)
	if err != nil {
		return nil, err
	}
	for _, m := range resp.Erasures {
		list = append(list, keyErasureOf(m))
	}
	return list, nil
}

// KeyErasure returns the progress of one of a topic's erasures. Number 0 selects the latest.
func (a *Admin) KeyErasure(ctx context.Context, topic string, number uint64) (KeyErasure, error) {
	switch resp, err := a.keyErasures(ctx, topic, number); {
	case err != nil:
		return KeyErasure{}, err
	case number == 0 && resp.Last > 0:
		return a.KeyErasure(ctx, topic, resp.Last)
	case len(resp.Erasures) == 0:
		return KeyErasure{}, status.New(status.InvalidArgument, "topic %q has had no erasure", topic)
	default:
		return keyErasureOf(resp.Erasures[0]), nil
	}
}

// AwaitKeyErasure waits until an erasure and all earlier ones are done, which they are not while a node is down. Number 0 selects the
// latest. progress, if not nil, is called with each change before that. With an error, it returns the last known progress, and the
// erasure continues.
func (a *Admin) AwaitKeyErasure(ctx context.Context, topic string, number uint64, progress func(KeyErasure)) (last KeyErasure, err error) {
	for {
		switch e, err := a.KeyErasure(ctx, topic, number); {
		case err != nil && (last.Number == 0 || !isUnavailable(err)):
			return last, err
		case e.Done():
			return e, nil
		case err == nil && e != last:
			if last, number = e, e.Number; progress != nil {
				progress(e)
			}
		}
		select {
		case <-time.After(erasurePollInterval):
		case <-ctx.Done():
			return last, status.New(status.Canceled, "stopped waiting for erasure %d of topic %q: %w", number, topic, ctx.Err())
		}
	}
}

func (a *Admin) keyErasures(ctx context.Context, topic string, number uint64) (*quirev1.KeyErasuresResponse, error) {
	resp := &quirev1.KeyErasuresResponse{}
	return resp, a.c.request(ctx, &quirev1.KeyErasuresRequest{Topic: topic, Number: number}, resp, "listing the erasures of topic "+topic)
}

func keyErasureOf(m *quirev1.KeyErasure) KeyErasure {
	e := KeyErasure{
		Number: m.GetNumber(), Stage: KeyErasureStage(m.GetStage()), Keys: int(m.GetKeys()),
		SweptBytes: m.GetSweptBytes(), TotalBytes: m.GetTotalBytes(), WaitingFor: m.GetWaitingFor(), NodeDown: m.GetNodeDown(),
	}
	if us := m.GetRequestedUs(); us != 0 {
		e.Requested = time.UnixMicro(us).UTC()
	}
	return e
}
