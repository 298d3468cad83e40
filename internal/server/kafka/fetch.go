package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

const (
	// maxFetchWait limits a long poll. maxLargeFetchWait, the default of most clients, limits one whose request is so large
	// that it holds memory.
	maxFetchWait, maxLargeFetchWait = 30 * time.Second, 500 * time.Millisecond
	// pollBytes limits a fetch that may wait. It reserves memory only once it has records, or idle consumers would take it all.
	// A larger min_bytes raises the limit up to maxPollBytes.
	pollBytes, maxPollBytes = 256 << 10, 1 << 20
	// fetchCopies is how often a fetched record can be in memory: as stored, converted, and in the response's frame.
	fetchCopies = 3
	// firstFetchWithZstd is the first version of Fetch whose clients can read zstd.
	firstFetchWithZstd = 10
	// lastFetchOfKafkaGo is the newest version of Fetch that kafka-go's Reader sends.
	lastFetchOfKafkaGo = 10
	// firstFetchByID is the first version of Fetch that has the IDs of topics in place of their names.
	firstFetchByID = 13
	// readUncommitted is the isolation level that ignores transactions.
	readUncommitted = 0
)

// fetcher serves the fetches of one session.
type fetcher struct {
	api *api.KafkaFetcher
	// behind is set if the last fetch found so many records that the next will probably not wait.
	behind bool
}

func fetch(k *call, req *kmsg.FetchRequest, resp *kmsg.FetchResponse) error {
	// The response's session ID of 0 declines every session. The epochs 0 and -1 mark a full fetch, whatever its ID (KIP-227).
	if req.SessionID != 0 && req.SessionEpoch > 0 {
		resp.ErrorCode = k.errorCode(kerr.FetchSessionIDNotFound)
		return nil
	}
	q := api.KafkaFetch{
		MinBytes: int(req.MinBytes), MaxBytes: int(req.MaxBytes), NoZstd: req.Version < firstFetchWithZstd,
		Wait: min(time.Duration(req.MaxWaitMillis)*time.Millisecond, maxFetchWait), Uncommitted: req.IsolationLevel == readUncommitted,
	}
	if k.requestMemory.bytes > 0 {
		q.Wait = min(q.Wait, maxLargeFetchWait)
	}
	for _, t := range req.Topics {
		read := api.KafkaRead{Topic: t.Topic}
		if req.Version >= firstFetchByID {
			var known bool
			if read.Topic, known = k.session.Kafka().TopicName(t.TopicID); !known {
				read.Err = kerr.UnknownTopicID
			}
		}
		for _, p := range t.Partitions {
			read.Partition, read.Offset, read.MaxBytes = p.Partition, p.FetchOffset, int(p.PartitionMaxBytes)
			read.CurrentEpoch = p.CurrentLeaderEpoch
			q.Partitions = append(q.Partitions, read)
		}
	}
	results, release, err := k.conn.login.fetcher.read(k, q)
	if err != nil {
		return err
	}
	k.releaseRecords = release
	size := encodedBytes(results)
	if err := k.reserveResponse(max(fetchCopies*size, heldBytes(results)+size)); err != nil {
		return err
	}
	k.buffer, k.fetched = getBuffer(size), &fetchResponse{FetchResponse: resp, ends: make([]int, 0, len(results))}
	resp.Topics = make([]kmsg.FetchResponseTopic, len(req.Topics))
	for i, t := range req.Topics {
		resp.Topics[i] = kmsg.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: make([]kmsg.FetchResponseTopicPartition, len(t.Partitions))}
		for j := range t.Partitions {
			fillFetched(k, &resp.Topics[i].Partitions[j], req, &t.Partitions[j], &results[j])
		}
		results = results[len(t.Partitions):]
	}
	k.responseBytes = k.fetched.copiedBytes() + 64*(len(req.Topics)+len(q.Partitions))
	resp.ThrottleMillis = k.throttleMillis(api.Read)
	return nil
}

// read fetches records. A consumer that is behind reserves memory first and gets a large response at once. Any other waits
// for a small one.
func (f *fetcher) read(k *call, q api.KafkaFetch) (results []api.KafkaFetched, release func(), err error) {
	if f.behind && k.session.Kafka().Debt(api.Read) == 0 {
		large := q
		large.Wait, large.MaxBytes = 0, min(q.MaxBytes, api.MaxFetchBytes, int(k.srv.memory.responses.Size()/(2*fetchCopies)))
		if err := k.responseMemory.resize(k.ctx, fetchCopies*max(large.MaxBytes, 0)); err != nil {
			return nil, nil, err
		}
		results, release = f.api.Fetch(k.ctx, large)
		size := encodedBytes(results)
		k.responseMemory.shrink(fetchCopies * size)
		if f.behind = size >= max(pollBytes/2, q.MinBytes); size > 0 {
			return results, release, nil
		}
		release()
	}
	if len(q.Partitions) == 0 {
		tasks.Pause(k.ctx, q.Wait)
		return nil, func() {}, nil
	}
	q.MaxBytes = min(q.MaxBytes, max(pollBytes, min(q.MinBytes, maxPollBytes)))
	results, release = f.api.Fetch(k.ctx, q)
	f.behind = encodedBytes(results) >= pollBytes/2
	return results, release, nil
}

func encodedBytes(results []api.KafkaFetched) (n int) {
	for i := range results {
		n += results[i].Bytes
	}
	return n
}

func heldBytes(results []api.KafkaFetched) (n int) {
	for i := range results {
		n += results[i].Held
	}
	return n
}

// fillFetched adds the records of one partition to k.fetched, and fills in the partition's fields. What has to be encoded goes
// into k.buffer.
func fillFetched(k *call, out *kmsg.FetchResponseTopicPartition, req *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition, res *api.KafkaFetched) {
	r, partition, maxBytes := k.fetched, p.Partition, int(min(p.PartitionMaxBytes, req.MaxBytes))
	had, start, err := len(r.chunks), len(*k.buffer), res.Err
	for i := range res.Slices {
		s := &res.Slices[i]
		s.Epoch = k.visibleEpoch(s.Epoch)
		var stored []byte
		if *k.buffer, stored, err = s.Append(*k.buffer, maxBytes); err != nil {
			err = status.New(status.DataCorrupt, "partition %d at offset %d: %w", partition, s.Offset, err)
			break
		}
		if stored != nil {
			r.chunks, start = append(r.chunks, (*k.buffer)[start:], stored), len(*k.buffer)
		}
	}
	switch n := len(res.Slices); {
	case n == 0 || err != nil:
	case !mayReturnMarkers(req, p):
		*k.buffer = res.Slices[n-1].AppendMarker(*k.buffer)
	case len(r.chunks) == had && start == len(*k.buffer):
		*k.buffer = res.Slices[n-1].AppendStaleMarker(*k.buffer, p.FetchOffset)
	}
	if start < len(*k.buffer) {
		r.chunks = append(r.chunks, (*k.buffer)[start:])
	}
	r.ends = append(r.ends, len(r.chunks))
	out.Default()
	out.Partition, out.HighWatermark, out.LastStableOffset, out.LogStartOffset = partition, res.End, res.Stable, res.Start
	if len(r.chunks) == had { // otherwise the next fetch meets the error
		out.ErrorCode = k.errorCode(err)
	}
}

// mayReturnMarkers reports whether a fetch looks like those of kafka-go's Reader, which takes control records for messages. It does not
// identify itself, but sends the same limit twice. The stale marker is valid for any client that also does. It is not the only form,
// because sarama would cross it at one offset per fetch.
func mayReturnMarkers(req *kmsg.FetchRequest, p *kmsg.FetchRequestTopicPartition) bool {
	return req.Version <= lastFetchOfKafkaGo && req.MaxBytes == p.PartitionMaxBytes
}
