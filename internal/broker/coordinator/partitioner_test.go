package coordinator_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// produceSequenced sends an idempotent batch with one record for each key, whose value is the key and the suffix.
func (d *session) produceSequenced(req topics.ProduceRequest, fields batch.Producer, keys, suffix string) (leader.Result, error) {
	d.t.Helper()
	fields.ID, fields.Session = producers.RandomID([16]byte{1}), 1
	b := batch.NewBuilder(batch.Options{Producer: &fields})
	for i, key := range []byte(keys) {
		if err := b.Add(&batch.Record{Key: []byte{key}, Value: fmt.Appendf(nil, "%c%s", key, suffix), Sequence: fields.First + uint64(i)}); err != nil {
			d.t.Fatal(err)
		}
	}
	var res leader.Result
	done := make(chan error, 1)
	req.Topic, req.Batch = "t", b.Finish()
	d.Topics.Produce(req, func(r leader.Result, err error) {
		res = r
		done <- err
	})
	err := <-done
	return res, err
}

func TestPartitionedBatchIsDeduplicatedAndOrderedAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		d := open(t, fs)
		d.createPartitioned("t", 3, "partitioner=murmur2")
		d.set("order", "key")
		const keys = "abcdefgh"
		first, second := batch.Producer{First: 1, KeyRange: keyspace.Full()}, batch.Producer{First: 9, Prev: 8, KeyRange: keyspace.Full()}
		if _, err := d.produceSequenced(topics.ProduceRequest{}, second, keys, "1"); status.CodeOf(err) != status.OutOfOrder {
			t.Fatalf("a batch that overtakes its predecessor: %v", err)
		}
		if _, err := d.produceSequenced(topics.ProduceRequest{}, first, keys, "0"); err != nil {
			t.Fatal(err)
		}
		d.close()
		d = open(t, fs)
		if res, err := d.produceSequenced(topics.ProduceRequest{EarlierPartitioner: "murmur2"}, first, keys, "0"); err != nil || !res.Duplicate {
			t.Fatalf("the retry: %+v, %v", res, err)
		}
		if _, err := d.produceSequenced(topics.ProduceRequest{EarlierPartitioner: "hash"}, second, keys, "1"); !status.IsPermanent(err) {
			t.Fatalf("a retry across a change of the partitioner: %v", err)
		}
		if res, err := d.produceSequenced(topics.ProduceRequest{}, second, keys, "1"); err != nil || res.Partitioner != "murmur2" {
			t.Fatalf("the second batch: %+v, %v", res, err)
		}
		d.drainInOrder(map[byte]int{}, 2*len(keys))
		d.wantAll()
	})
}

// Each hash range of a producer has its own floor, and a partition gets the records of several.
func TestFloorOfOneHashRangeDropsNoRecordOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := open(t, vfs.NewMem())
		d.createPartitioned("t", 2, "partitioner=crc32")
		var keys [2]string // in the same partition, and in different hash ranges
		for key := []byte("a"); keys[0] == "" || keys[1] == ""; key[0]++ {
			if keyspace.CRC32Partition(key, 2) == 0 {
				keys[keyspace.PositionOf(key)>>63] = string(key)
			}
		}
		for i, sequence := range []uint64{7, 3} {
			fields := batch.Producer{First: sequence, Floor: sequence - 1, Prev: sequence - 1, KeyRange: keyspace.Part(i, 2)}
			if _, err := d.produceSequenced(topics.ProduceRequest{}, fields, keys[i], ""); err != nil {
				t.Fatal(err)
			}
		}
		d.wantAll(keys[:]...)

		wrong := batch.Producer{First: 9, Floor: 8, Prev: 8, KeyRange: keyspace.Part(0, 2)}
		if _, err := d.produceSequenced(topics.ProduceRequest{}, wrong, keys[1], ""); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("a key outside the batch's key range: %v", err)
		}
	})
}
