//go:build ci

package backup_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/record"
)

// reimport backs the broker up, deletes a topic and restores it into the running broker.
func reimport(t *testing.T, c *client.Client, topic string) backup.Copy {
	t.Helper()
	dir := backup.NewDir(newDisk(), "/b")
	_, err := dir.Create(t.Context(), c.Admin(), archive.Config{})
	must(t, err)
	must(t, c.Admin().DeleteTopic(t.Context(), topic))
	done, err := dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: c, Topic: "default/default/" + topic})
	must(t, err)
	return done.Topics[0]
}

// changeStreams applies random creations, appends, forks, closes, deletions and splits to the named streams.
func changeStreams(s *server, c *client.Client, rng *rand.Rand, names []string) {
	offsets := map[string][]string{}
	for i := range 120 {
		name, source := names[rng.IntN(len(names))], names[rng.IntN(len(names))]
		data := fmt.Sprintf("<%d>", rng.Uint32())
		var resp streamResponse
		switch n := rng.IntN(20); {
		case i == 60:
			must(s.t, c.Admin().SplitTopic(s.t.Context(), "streams", nil))
		case i == 0 || n < 1:
			resp = s.stream("PUT", name, data[:rng.IntN(2)*len(data)])
		case n < 7:
			headers := []string{"Stream-Forked-From", "/v1/stream/" + source}
			if known := offsets[source]; len(known) > 0 {
				headers = append(headers, "Stream-Fork-Offset", known[rng.IntN(len(known))])
			}
			resp = s.stream("PUT", name, data[:rng.IntN(2)*len(data)], headers...)
		case n < 8:
			s.stream("POST", name, "", "Stream-Closed", "true")
		case n < 10:
			s.stream("DELETE", name, "")
			delete(offsets, name)
		default:
			resp = s.stream("POST", name, data)
		}
		if resp.next != "" {
			offsets[name] = append(offsets[name], resp.next)
		}
	}
}

func TestRestoreIntoRunningBrokerKeepsDurableStreams(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			s := serve(t, newDisk(), false, 0)
			c, rng := dial(t, s.nativeAddr), rand.New(rand.NewPCG(seed, 0))
			names := strings.Split("abcdefghij", "")
			for range 2 { // the second round restores streams that were restored before
				changeStreams(s, c, rng, names)
				before := map[string]streamResponse{}
				for _, name := range names {
					before[name] = s.stream("GET", name+"?offset=-1", "")
				}
				if got := reimport(t, c, "streams"); got.Streams == 0 || len(got.IncompleteStreams) > 0 {
					t.Errorf("restore reported %+v", got)
				}
				for _, name := range names {
					checkStream(s, name, before[name])
				}
			}
		})
	}
}

// checkStream compares a restored stream with the original, and checks that it can be continued.
func checkStream(s *server, name string, want streamResponse) {
	s.t.Helper()
	got := s.stream("GET", name+"?offset=-1", "")
	if want.next = got.next; got != want {
		s.t.Fatalf("stream %s is %+v, want %+v", name, got, want)
	}
	if got.code != http.StatusOK || got.closed {
		return
	}
	if end := s.stream("POST", name, "more").next; end <= got.next {
		s.t.Errorf("stream %s: offset %q does not sort after %q", name, end, got.next)
	}
	if rest := s.stream("GET", name+"?offset="+got.next, ""); rest.body != "more" {
		s.t.Errorf("stream %s continues with %+v", name, rest)
	}
	if all := s.stream("GET", name+"?offset=-1", ""); all.body != want.body+"more" {
		s.t.Errorf("stream %s is %+v after an append to %q", name, all, want.body)
	}
}

func TestRestoreNamesStreamsThatLackRecords(t *testing.T) {
	s := serve(t, newDisk(), false, 0)
	c := dial(t, s.nativeAddr)
	_, err := c.Admin().CreateTopic(t.Context(), "streams", client.TopicConfig{Settings: map[string]string{"key-index": "true"}})
	must(t, err)
	// These states refer to records before the start of the log, as they do after retention.
	const gone = `"0000000000000001_0000000000000000"`
	state := func(key, fields string) record.Record {
		return record.Record{
			Key: []byte(key), Value: []byte(`{"content_type":"text/plain","data":1,` + fields + `}`),
			Headers: []record.Header{{Key: "quire-stream", Value: []byte("state")}},
		}
	}
	for _, rec := range []record.Record{
		{Key: []byte("old"), Value: []byte("kept")},
		state("old", `"begin":"0000000000000000_0000000000000001"`),
		{Key: []byte("fork"), Value: []byte("own")},
		state("fork", `"shift":2,"parts":[{"name":"vanished","begin":`+gone+`,"end":`+gone+`}]`),
	} {
		_, err := c.Produce(t.Context(), "streams", rec)
		must(t, err)
	}
	s.stream("PUT", "whole", "all")
	if got := reimport(t, c, "streams").IncompleteStreams; !slices.Equal(got, []string{"fork", "old"}) {
		t.Errorf("incomplete streams are %v", got)
	}
	for name, body := range map[string]string{"old": "kept", "fork": "own", "whole": "all"} {
		checkStream(s, name, streamResponse{code: http.StatusOK, body: body})
	}
}

func TestRestoreIntoRunningBrokerKeepsRedisEntryIDs(t *testing.T) {
	from := serve(t, newDisk(), false, 0)
	c := dial(t, from.nativeAddr)
	from.redis("XADD events 1-1 n first")
	_, err := c.Produce(t.Context(), "redis.streams", record.Record{
		Key: []byte("events"), Value: []byte("native"), Headers: []record.Header{{Key: "h", Value: []byte("v")}},
	})
	must(t, err)
	from.redis("XADD events * n last")
	from.redis("XGROUP CREATE events workers 0")
	from.redis("XREADGROUP GROUP workers ada COUNT 2 STREAMS events >")
	dir := backup.NewDir(newDisk(), "/b")
	_, err = dir.Create(t.Context(), c.Admin(), archive.Config{})
	must(t, err)

	to := serve(t, newDisk(), false, time.Hour)
	c = dial(t, to.nativeAddr)
	must(t, c.Admin().DeleteTopic(t.Context(), "redis.streams"))
	_, err = dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: c, Topic: "redis.streams"})
	must(t, err)
	for _, command := range []string{"XRANGE events - +", "XPENDING events workers", "XREADGROUP GROUP workers bob STREAMS events >"} {
		if got, want := to.redis(command), from.redis(command); got != want {
			t.Errorf("%s returns %q, want %q", command, got, want)
		}
	}
}

func TestRestoreFillsEmptyRedisTopics(t *testing.T) {
	from := serve(t, newDisk(), false, 0)
	from.redis("SET colour blue")
	from.redis("XADD events 1-1 n first")
	dir := backup.NewDir(newDisk(), "/b")
	_, err := dir.Create(t.Context(), dial(t, from.nativeAddr).Admin(), archive.Config{})
	must(t, err)

	to := serve(t, newDisk(), false, 0)
	to.redis("XLEN events") // the server has its topics, and has seen the stream missing
	for range 2 {           // the second restore finds records, and leaves the topics alone
		_, err = dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: dial(t, to.nativeAddr)})
		must(t, err)
		for _, command := range []string{"GET colour", "XRANGE events - +"} {
			if got, want := to.redis(command), from.redis(command); got != want {
				t.Errorf("%s returns %q, want %q", command, got, want)
			}
		}
	}
}
