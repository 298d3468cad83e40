package batch

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// drawMoment generates a time.Time, often a boundary value or one that could be mistaken for unset.
func drawMoment(t *rapid.T, label string) time.Time {
	us := rapid.OneOf(
		rapid.SampledFrom([]int64{-1, 0, 1, firstSecond * 1_000_000, lastSecond*1_000_000 + 999_999}),
		rapid.Int64Range(1_700_000_000_000_000, 1_700_000_001_000_000),
	).Draw(t, label)
	return time.UnixMicro(us).UTC()
}

func drawUserRecord(t *rapid.T) record.Record {
	r := record.Record{Key: []byte("k"), Time: drawMoment(t, "time")}
	if rapid.Bool().Draw(t, "deletes") {
		r.Deleted = true
		return r
	}
	r.Value = []byte(rapid.SampledFrom([]string{"", "v"}).Draw(t, "value"))
	if rapid.Bool().Draw(t, "expires") {
		r.Expires = drawMoment(t, "expiry")
	}
	if rapid.Bool().Draw(t, "waits") {
		r.NotBefore = r.Time.Add(time.Hour)
	}
	return r
}

func TestUserRecordRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := drawUserRecord(t)
		b := NewBuilder(Options{})
		if err := b.AddRecord(&want); err != nil {
			if want.NotBefore.Year() > 9999 {
				return
			}
			t.Fatal(err)
		}
		var r Reader
		if err := r.Reset(b.Finish()); err != nil || !r.Next() {
			t.Fatal(err, r.Err())
		}
		got := r.Record().ToRecord()
		if want.Expires.Equal(time.Unix(0, 0)) {
			want.Expires = want.Expires.Add(time.Microsecond) // the epoch itself would mean no expiry
		}
		if want.NotBefore.Equal(time.Unix(0, 0)) {
			want.NotBefore = time.Time{} // the epoch means no delay
		}
		if len(want.Value) == 0 {
			want.Value, got.Value = nil, nil
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Fatal(d)
		}
	})
}

func TestAddRecordRejectsInvalidFields(t *testing.T) {
	key, ms := []byte("k"), time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC).UnixMilli()
	for name, c := range map[string]struct {
		rec  record.Record
		want error
	}{
		"milliseconds taken for seconds": {record.Record{Time: time.Unix(ms, 0)}, ErrMalformed},
		"nanoseconds taken for seconds":  {record.Record{Time: time.Unix(ms*1e6, 0)}, ErrMalformed},
		"before the year 0":              {record.Record{Time: time.Date(-44, 3, 15, 0, 0, 0, 0, time.UTC)}, ErrMalformed},
		"an expiry in the wrong unit":    {record.Record{Expires: time.Unix(ms, 0)}, ErrMalformed},
		"a delay in the wrong unit":      {record.Record{NotBefore: time.Unix(ms, 0)}, ErrMalformed},
		"a name of a header":             {record.Record{Headers: []record.Header{{Key: "gr\xf6\xdfe"}}}, ErrHeaderName},
		"a deletion without a key":       {record.Record{Deleted: true}, ErrMalformed},
		"a deletion that expires":        {record.Record{Deleted: true, Key: key, Expires: time.Now()}, ErrMalformed},
	} {
		b := NewBuilder(Options{})
		if err := b.AddRecord(&c.rec); !errors.Is(err, c.want) || b.Count() != 0 {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A program that is unaware of deletions may read a tombstone, set a value and write it back.
func TestDeletedIsIgnoredWhenValueIsSet(t *testing.T) {
	b := NewBuilder(Options{})
	for _, rec := range []record.Record{
		{Key: []byte("k"), Deleted: true, Value: []byte("v")},
		{Key: []byte("k"), Deleted: true, Value: []byte("v"), Expires: time.Unix(1, 0)},
		{Deleted: true, Value: []byte("v")},
	} {
		if err := b.AddRecord(&rec); err != nil {
			t.Fatal(err)
		}
	}
	var r Reader
	if err := r.Reset(b.Finish()); err != nil {
		t.Fatal(err)
	}
	for r.Next() {
		if got := r.Record().ToRecord(); got.Deleted || string(got.Value) != "v" {
			t.Errorf("ToRecord() = %+v, want value v and not deleted", got)
		}
	}
	if r.Err() != nil {
		t.Error(r.Err())
	}
}

// An invalid record that the client did not reject gets a status code that tells the producer what to fix.
func TestValidateReturnsCodeForInvalidRecord(t *testing.T) {
	fine := Record{Value: []byte("v")}
	for name, c := range map[string]struct {
		rec  Record
		want status.Code
	}{
		"a value over the limit":     {Record{Value: make([]byte, 101)}, status.RecordTooLarge},
		"a header's name in Latin-1": {Record{Headers: []record.Header{{Key: "gr\xf6\xdfe"}}}, status.InvalidArgument},
	} {
		b := one(t, Options{}, fine, c.rec, fine)
		_, err := Validate(b, Limits{MaxValue: 100})
		if status.CodeOf(err) != c.want {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
		var r Reader // batches that are already stored must stay readable
		if err := r.Reset(b); err != nil {
			t.Fatal(err)
		}
		n := 0
		for r.Next() {
			n++
		}
		if n != 3 || r.Err() != nil {
			t.Errorf("%s: %d records of 3 can be read: %v", name, n, r.Err())
		}
	}
}
