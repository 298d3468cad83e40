package kv

import (
	"bytes"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// This file converts between lookups and the peer messages that carry batches of them.

// addKey adds a key to a request.
func addKey(req *peerpb.ReadKeysRequest, l *Lookup) {
	req.Keys, req.KeySizes = append(req.Keys, l.Key...), append(req.KeySizes, uint32(len(l.Key)))
	req.NoValue = append(req.NoValue, l.NoValue)
}

// decodeReadRequest decodes body into req, and returns a lookup for each of its keys.
func decodeReadRequest(body []byte, req *peerpb.ReadKeysRequest) ([]Lookup, error) {
	if err := req.UnmarshalVT(body); err != nil {
		return nil, err
	}
	if n := len(req.KeySizes); n == 0 || n > maxRequestKeys || n != len(req.NoValue) || total(req.KeySizes) != uint64(len(req.Keys)) {
		return nil, status.New(status.ProtocolViolation, "peer read request has %d key sizes, %d flags and %d bytes of keys, which do not match",
			n, len(req.NoValue), len(req.Keys))
	}
	keys, rest := make([]Lookup, len(req.KeySizes)), req.Keys
	for i, size := range req.KeySizes {
		keys[i].Key, keys[i].NoValue, rest = rest[:size:size], req.NoValue[i], rest[size:]
	}
	return keys, nil
}

func total(sizes []uint32) (sum uint64) {
	for _, size := range sizes {
		sum += uint64(size)
	}
	return sum
}

// encodeReadResults returns the response for finished lookups, and the payload that holds their values.
func encodeReadResults(keys []Lookup) (res *peerpb.ReadKeysResponse, payload []byte) {
	n := len(keys)
	res = &peerpb.ReadKeysResponse{
		Found: make([]bool, n), Epochs: make([]uint64, n), Offsets: make([]uint64, n), Sums: make([]int64, n),
		ExpiryUs: make([]int64, n), WrittenUs: make([]int64, n), ValueSizes: make([]uint32, n),
	}
	values := make([][]byte, n)
	for i := range keys {
		v := &keys[i].Value
		res.Found[i], res.Epochs[i], res.Offsets[i], res.Sums[i] = v.Found, uint64(v.Version.Epoch), uint64(v.Version.Offset), v.Sum
		res.ExpiryUs[i], res.WrittenUs[i] = int64(v.Expiry), int64(v.Written)
		res.ValueSizes[i], values[i] = uint32(len(v.Bytes)), v.Bytes
	}
	payload = bytes.Join(values, nil)
	res.PayloadHash = xxh3.Hash(payload)
	return res, payload
}

// readResults iterates over the results in a leader's response. The values share the memory of the response.
type readResults struct {
	res     peerpb.ReadKeysResponse
	payload []byte
	index   int
}

// decode decodes and validates a response, which must have at least one result.
func (r *readResults) decode(m *peer.Message) error {
	res := &r.res
	if err := res.UnmarshalVT(m.Body); err != nil {
		return err
	}
	for _, n := range [...]int{len(res.Epochs), len(res.Offsets), len(res.Sums), len(res.ExpiryUs), len(res.WrittenUs), len(res.ValueSizes)} {
		if n == 0 || n != len(res.Found) {
			return status.New(status.ProtocolViolation, "peer read response has a field with %d elements for %d keys", n, len(res.Found))
		}
	}
	if total(res.ValueSizes) != uint64(len(m.Payload)) || xxh3.Hash(m.Payload) != res.PayloadHash {
		return status.New(status.ProtocolViolation, "the values in a peer read response do not match their sizes or checksum")
	}
	r.payload = m.Payload
	return nil
}

// left returns the number of results that next has not returned yet.
func (r *readResults) left() int { return len(r.res.Found) - r.index }

// next returns the next result.
func (r *readResults) next() cache.Value {
	res, i := &r.res, r.index
	size := res.ValueSizes[i]
	v := cache.Value{
		Found: res.Found[i], Version: keyindex.Version{Epoch: ident.Epoch(res.Epochs[i]), Offset: ident.Offset(res.Offsets[i])},
		Bytes: r.payload[:size:size], Sum: res.Sums[i], Expiry: ident.Timestamp(res.ExpiryUs[i]), Written: ident.Timestamp(res.WrittenUs[i]),
	}
	r.payload, r.index = r.payload[size:], i+1
	return v
}
