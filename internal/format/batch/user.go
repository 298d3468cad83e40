package batch

import (
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/record"
)

// This file converts between the public record.Record and its form in a batch. The conversion round-trips, so a
// program that reads records and writes them elsewhere produces a faithful copy.

// AddRecord is like Add, for a record.Record. Its AppendTime is ignored.
func (b *Builder) AddRecord(r *record.Record) error {
	return b.AddSequenced(r, 0)
}

// AddSequenced is like AddRecord, but also sets the producer's sequence number.
func (b *Builder) AddSequenced(r *record.Record, sequence uint64) error {
	err := b.rec.fromUser(r)
	if err == nil {
		b.rec.Sequence = sequence
		err = b.Add(&b.rec)
	}
	b.rec = Record{}
	return err
}

// fromUser sets r from a user's record. It rejects times and header names that could be stored but that some
// clients could not read correctly.
func (r *Record) fromUser(u *record.Record) error {
	if err := checkTime("time", u.Time); err != nil {
		return err
	}
	*r = Record{Key: u.Key, Value: u.Value, Headers: u.Headers, Time: ident.TimestampOf(u.Time)}
	for i := range u.Headers {
		if !utf8.ValidString(u.Headers[i].Key) {
			return badName(u.Headers[i].Key)
		}
	}
	if !u.NotBefore.IsZero() {
		if err := checkTime("NotBefore", u.NotBefore); err != nil {
			return err
		}
		if at := ident.TimestampOf(u.NotBefore); at > r.Time {
			r.NotBefore = at
		}
	}
	// Deleted is ignored if there is a value, because a program that is unaware of deletions may read a
	// tombstone, set its value and write it back.
	if u.Deleted && len(u.Value) == 0 {
		return r.fromUserDeletion(u)
	}
	if !u.Expires.IsZero() {
		if err := checkTime("Expires", u.Expires); err != nil {
			return err
		}
		if r.Expiry = ident.TimestampOf(u.Expires); r.Expiry == 0 {
			r.Expiry = 1 // a timestamp of 0 would mean that the record never expires
		}
	}
	return nil
}

func (r *Record) fromUserDeletion(u *record.Record) error {
	if u.Key == nil || !u.Expires.IsZero() {
		return fmt.Errorf("%w: a delete must have a key and no expiry", ErrMalformed)
	}
	r.Kind = Tombstone
	return nil
}

// firstSecond and lastSecond are the Unix times that bound the years 0 to 9999, the only years that RFC 3339,
// and therefore JSON, can represent.
const (
	firstSecond = -62_167_219_200
	lastSecond  = 253_402_300_799
)

// checkTime rejects a time outside the years 0 to 9999, which most programs cannot parse. Such a time usually
// comes from treating milliseconds as seconds.
func checkTime(what string, t time.Time) error {
	if s := t.Unix(); s < firstSecond || s > lastSecond {
		return fmt.Errorf("%w: %s is in the year %d, must be between 0 and 9999 (were milliseconds passed as seconds?)",
			ErrMalformed, what, t.UTC().Year())
	}
	return nil
}

func badName(name string) error {
	return fmt.Errorf("%w: %q: use a UTF-8 name and put binary data in the header value", ErrHeaderName, name)
}

// Fill sets r to the record without its headers. Its key and value alias the View's bytes. Fill assigns the
// fields one by one, because copying a whole record.Record costs as much as decoding it.
func (v *View) Fill(r *record.Record) {
	r.Key, r.Value, r.Headers, r.Deleted = v.Key, v.Value, nil, v.Kind == Tombstone
	r.Time = time.UnixMicro(int64(v.Time)).UTC()
	r.AppendTime = v.AppendTime.Time()
	r.NotBefore = v.NotBefore.Time()
	r.Expires = v.Expiry.Time()
}

// Shared returns the record without copying its key and values. It is valid only as long as the batch is, and
// for a compressed batch only until the Reader is reset.
func (v *View) Shared() record.Record {
	var r record.Record
	v.Fill(&r)
	if v.numHeaders > 0 {
		r.Headers = make([]record.Header, 0, v.numHeaders)
		for k, val := range v.Headers() {
			r.Headers = append(r.Headers, record.Header{Key: string(k), Value: val})
		}
	}
	return r
}

// ToRecord returns a deep copy of the record.
func (v *View) ToRecord() record.Record {
	r := v.Shared()
	own := make([]byte, 0, len(v.Key)+len(v.Value)+v.headerBytes)
	keep := func(b []byte) []byte {
		own = append(own, b...)
		return own[len(own)-len(b) : len(own) : len(own)]
	}
	if r.Key != nil {
		r.Key = keep(r.Key)
	}
	r.Value = keep(r.Value)
	for i := range r.Headers {
		r.Headers[i].Value = keep(r.Headers[i].Value)
	}
	return r
}
