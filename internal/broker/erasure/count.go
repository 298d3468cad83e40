package erasure

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const (
	// maxCounts limits the dry runs that read at a time, and countFetchBytes the memory of each.
	maxCounts, countFetchBytes = 2, 1 << 20
	// countTime and maxCountFetches limit the work of one request.
	countTime, maxCountFetches = 2 * time.Second, 256
	// countSeparator joins the two cursors in CountKeysResponse.Next: the position, and the log's end at the first request.
	countSeparator = "~"
)

// CountKeys counts the readable records of some keys in the next part of a log. It changes nothing.
func (e *Eraser) CountKeys(ctx context.Context, q *quirev1.CountKeysRequest) (*quirev1.CountKeysResponse, error) {
	t, err := e.erasable(ctx, q.Topic, q.Keys)
	if err != nil {
		return nil, err
	}
	fetch, err := countRequest(ctx, t.Log(), q.From)
	if err != nil {
		return nil, err
	}
	select {
	case e.counts <- struct{}{}:
		defer func() { <-e.counts }()
	case <-ctx.Done():
		return nil, topics.WaitError(ctx)
	}
	res, index := &quirev1.CountKeysResponse{Records: make([]uint64, len(q.Keys))}, make(map[string]int, len(q.Keys))
	for i, key := range slices.Backward(q.Keys) {
		index[string(key)] = i
	}
	var reader batch.Reader
	for n, began := 0, time.Now(); n == 0 || n < maxCountFetches && time.Since(began) < countTime; n++ {
		d, err := t.Log().Fetch(ctx, fetch)
		if err != nil {
			return nil, err
		}
		err = d.Each(&reader, func(v *batch.View, _ int) error {
			if i, ok := index[string(v.Key)]; ok && v.Key != nil {
				res.Records[i]++
			}
			return nil
		})
		if d.Release(); err != nil || d.AtEnd {
			return res, err
		}
		fetch.Start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
	res.Next = fetch.Start.Cursor + countSeparator + fetch.End.Cursor
	return res, nil
}

// countRequest returns the first fetch of a count. Its end is fixed, so that producers cannot keep it going.
func countRequest(ctx context.Context, log *logreader.Log, from string) (logreader.FetchRequest, error) {
	fetch := logreader.FetchRequest{End: &logreader.Start{Kind: logreader.StartCursor}, MaxBytes: countFetchBytes, Unmetered: true}
	if from != "" {
		fetch.Start.Kind = logreader.StartCursor
		fetch.Start.Cursor, fetch.End.Cursor, _ = strings.Cut(from, countSeparator)
		return fetch, nil
	}
	d, err := log.Fetch(ctx, logreader.FetchRequest{Start: logreader.Start{Kind: logreader.StartEnd}, MaxRecords: 1, Unmetered: true})
	defer d.Release()
	fetch.End.Cursor = d.Cursor
	return fetch, err
}
