package main

import (
	"bytes"
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"hash/maphash"

	"github.com/quirelog/quire/internal/cli/demo"
)

// eventKeys is the number of distinct keys of an eventSeries.
const eventKeys = 100_000

// eventSeries is an endless series of records whose values are the demo's earthquakes as JSON objects. Unlike random
// bytes, they give a codec real work.
type eventSeries struct {
	keys, values [][]byte
	seed         maphash.Seed
}

func loadEvents() (*eventSeries, error) {
	text, err := demo.Catalogue()
	if err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	if err != nil {
		return nil, err
	}
	e := &eventSeries{seed: maphash.MakeSeed()}
	for _, row := range rows[1:] {
		fields := map[string]string{}
		for i, name := range rows[0] {
			fields[name] = row[i]
		}
		value, err := json.Marshal(fields)
		if err != nil {
			return nil, err
		}
		e.values = append(e.values, value)
	}
	for key := range uint32(eventKeys) {
		e.keys = append(e.keys, binary.BigEndian.AppendUint32(nil, key))
	}
	return e, nil
}

// at returns the i-th record.
func (e *eventSeries) at(i int) (key, value []byte) {
	return e.keys[i%len(e.keys)], e.values[i%len(e.values)]
}

// hash returns the hash of a record. The product ties the value to its key.
func (e *eventSeries) hash(key, value []byte) uint64 {
	return (maphash.Bytes(e.seed, key) | 1) * maphash.Bytes(e.seed, value)
}

// digest returns the sum of the hashes of the first n records. A sum does not depend on how a reader interleaves the
// partitions.
func (e *eventSeries) digest(n int) (sum uint64) {
	for i := range n {
		sum += e.hash(e.at(i))
	}
	return sum
}
