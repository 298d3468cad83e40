package client

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// MaxScanPage is the default and maximum number of keys in a page of a scan.
const MaxScanPage = 10_000

// Scan returns an iterator over the items whose keys start with prefix, in key order. An empty prefix matches
// all keys. The scan is not a snapshot: it reads several thousand keys at a time, and later pages reflect later
// writes.
func (k *Cache) Scan(ctx context.Context, prefix []byte) iter.Seq2[Item, error] {
	return scanAll(func(cursor string) ([]Item, string, error) { return k.ScanPage(ctx, prefix, cursor, 0) })
}

// scanAll returns an iterator over the items of all pages.
func scanAll[T any](page func(cursor string) (items []T, next string, err error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for cursor := ""; ; {
			items, next, err := page(cursor)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for i := range items {
				if !yield(items[i], nil) {
					return
				}
			}
			if cursor = next; next == "" {
				return
			}
		}
	}
}

// ScanPage returns up to limit items of a scan, or up to [MaxScanPage] if limit is 0. Pass an empty cursor for
// the first page and the returned next for each further page. next is empty after the last page. A page may be
// short or empty even if more items follow.
//
// A cursor does not expire, but is valid only for the same topic and prefix.
func (k *Cache) ScanPage(ctx context.Context, prefix []byte, cursor string, limit int) (items []Item, next string, err error) {
	page, next, err := k.c.scanPage(ctx, &quirev1.ScanKeysRequest{Topic: k.topic, Prefix: prefix}, cursor, limit)
	for _, m := range page.GetItems() {
		items = append(items, Item{m.Key, m.Value, m.Version, ident.Timestamp(m.ExpiryUs).Time(), ident.Timestamp(m.WrittenUs).Time()})
	}
	return items, next, err
}

// scanPage reads the page that starts at cursor.
func (c *Client) scanPage(
	ctx context.Context, req *quirev1.ScanKeysRequest, cursor string, limit int,
) (page *quirev1.ScanKeysResponse, next string, err error) {
	if limit < 0 || limit > MaxScanPage {
		return nil, "", invalid("scan page size must be between 1 and %d, got %d", MaxScanPage, limit)
	}
	req.Limit = uint32(limit)
	if cursor != "" {
		if req.After, err = parseScanCursor(req.Topic, req.Prefix, cursor); err != nil {
			return nil, "", err
		}
	}
	page = new(quirev1.ScanKeysResponse)
	err = c.request(ctx, req, page, "scanning "+req.Topic)
	if err != nil {
		return nil, "", err
	}
	for _, m := range page.Items {
		if m.Key == nil {
			m.Key = []byte{} // the encoding does not distinguish an empty key from nil
		}
	}
	if page.Next != nil {
		next = scanCursor(req.Topic, req.Prefix, page.Next)
	}
	return page, next, nil
}

// scanCursor encodes a scan position, with a checksum that ties it to the topic and prefix.
func scanCursor(topic string, prefix, after []byte) string {
	scan := slices.Concat([]byte(topic), []byte{0}, prefix, []byte{0}, after)
	check := uint32(xxh3.Hash(scan))
	return "s" + base64.RawURLEncoding.EncodeToString(binary.LittleEndian.AppendUint32(slices.Clone(after), check))
}

// parseScanCursor validates and decodes a cursor made by scanCursor.
func parseScanCursor(topic string, prefix []byte, cursor string) ([]byte, error) {
	b, err := base64.RawURLEncoding.DecodeString(cursor[1:])
	if err == nil && len(b) >= 4 && scanCursor(topic, prefix, b[:len(b)-4]) == cursor {
		return b[:len(b)-4], nil
	}
	return nil, status.New(status.CursorInvalid, "invalid scan cursor %q: it must come from a scan of topic %q with the same prefix", cursor, topic)
}
