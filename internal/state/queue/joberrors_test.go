package queue

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// keepingErrors returns a queue with n ready records.
func keepingErrors(settings Settings, n int) *State {
	s, read := New(settings, start), make([]FetchedRecord, n)
	for i := range read {
		read[i] = FetchedRecord{Place: placeAt(i), Key: uint64(i) << 62}
	}
	s.KeepErrors(0, day)
	s.Ingest(1, FetchResult{Records: read, From: start.Encode(), Next: start})
	return s
}

// failedExample returns a queue whose second record was nacked and then expired, and whose fourth was rejected.
func failedExample() *State {
	s := keepingErrors(Settings{Ordered: true, BackoffCap: time.Minute}, 4)
	l := s.ClaimFor(s.SeeConsumer(time.Second, "w1"), time.Second, 4, time.Hour, anything)
	s.Nack(time.Second, l[1], Delay{}, "status 500")
	s.Reject(time.Second, l[3], "status 500")
	s.ClaimFor(s.SeeConsumer(time.Second, "w2"), time.Second, 1, time.Second, anything)
	s.Expire(2 * time.Second)
	return s
}

func TestErrorsAreStoredHandedOverAndSharded(t *testing.T) {
	const file = "testdata/errors.hex"
	s, now := failedExample(), 3*time.Second
	stored := s.Store(nil, now, day)
	if *update {
		if err := os.WriteFile(file, []byte(hex.EncodeToString(stored)+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(file); err != nil || strings.TrimSpace(string(text)) != hex.EncodeToString(stored) {
		t.Errorf("the state is\n%x, want\n%s%v", stored, text, err)
	}
	load := func(b []byte) *State {
		s, err := Load(b, now, day)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	want := [][]JobError{1: {{1, day + 1e6, "w1", "status 500"}, {2, day + 2e6, "w2", LeaseEnded}}, 3: {{1, day + 1e6, "w1", "status 500"}}}
	handedOver := s.HandOver(nil, now, day, [8]byte{})
	sharded, err := s.Shard(nil, now, day, [8]byte{}, 1, 2)
	if err != nil {
		t.Fatal(err)
	}
	for name, shards := range map[string][]*State{
		"stored": {load(stored)}, "handed over": {load(handedOver)}, "sharded": {load(sharded), load(load(sharded).Seeds[0])},
	} {
		for i := range want {
			var got []JobError
			for _, shard := range shards {
				got = append(got, shard.Errors(placeAt(i))...)
			}
			if !slices.Equal(got, want[i]) {
				t.Errorf("%s: record %d has the errors %v, want %v", name, i, got, want[i])
			}
		}
	}
}

func TestJobKeepsItsLastErrors(t *testing.T) {
	s := keepingErrors(Settings{}, 1)
	for i := range MaxErrors + 2 {
		s.Nack(1, s.Claim(1, 1, time.Hour, anything)[0], Delay{}, fmt.Sprint("error ", i+1))
	}
	s.Release(1, s.Claim(1, 1, time.Hour, anything)[0])
	got := s.Errors(placeAt(0))
	if len(got) != MaxErrors || got[0].Reason != "error 3" || got[MaxErrors-1].Attempt != MaxErrors+2 {
		t.Errorf("errors = %v", got)
	}
	if joined := JoinErrors(got[:4], append(got[2:5:5], JobError{Attempt: 8})); !slices.Equal(joined, append(got[1:5:5], JobError{Attempt: 8})) {
		t.Errorf("overlapping errors are joined as %v", joined)
	}
	s.Ack(time.Second, s.Claim(time.Second, 1, time.Hour, anything)[0])
	if stored := s.Store(nil, time.Second, day); bytes.Contains(stored, []byte("error")) || s.errors.texts.bytes > 0 || !s.HasUnerasedErrors() {
		t.Errorf("after the ack, the state is %q", stored)
	}
	if s.MarkErrorsErased(); s.HasUnerasedErrors() {
		t.Error("the state still has errors to erase")
	}
}

func TestStateSizeDoesNotFollowErrorTexts(t *testing.T) {
	const jobs = 3000
	long := strings.Repeat("é", MaxReason/2-8)
	for name, c := range map[string]struct {
		reason   func(job, attempt int) string
		maxBytes int
		intact   bool
	}{
		"equal":    {func(int, int) string { return long }, 60 * jobs, true},
		"distinct": {func(job, attempt int) string { return fmt.Sprint(job, attempt, long) }, 2*truncateErrorBytes + 200*jobs, false},
	} {
		s := keepingErrors(Settings{}, jobs)
		for attempt := range MaxErrors {
			for job, l := range s.Claim(1, jobs, time.Hour, anything) {
				s.Nack(1, l, Delay{}, c.reason(job, attempt))
			}
		}
		if size := len(s.Store(nil, 1, day)); size > c.maxBytes {
			t.Errorf("%s: the state has %d bytes, want at most %d", name, size, c.maxBytes)
		}
		for job := range jobs {
			errors, want := s.Errors(placeAt(job)), c.reason(job, MaxErrors-1)
			if got := errors[len(errors)-1].Reason; got != want && (c.intact || got != truncate(want, shortReason)) {
				t.Fatalf("%s: the last error of job %d is %q", name, job, got)
			}
		}
	}
}

func TestShortRetriesAreParkedIfTheirErrorsAreLarge(t *testing.T) {
	for _, c := range []struct{ jobs, parked int }{{10, 0}, {40, 40}} {
		s := keepingErrors(Settings{}, c.jobs)
		for i, l := range s.Claim(1, c.jobs, time.Hour, anything) {
			s.Nack(1, l, Delay{Named: time.Second}, fmt.Sprintf("%1000d", i))
		}
		if list := s.Schedule.PlanPark(1, day); len(list) != c.parked || c.parked > 0 && len(list[0].Errors) != 1 {
			t.Errorf("%d of %d jobs are parked, want %d with their errors", len(list), c.jobs, c.parked)
		}
	}
}
