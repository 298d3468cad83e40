//go:build oracle

package kafkaoracle

import (
	crand "crypto/rand"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// maxFailures limits the operations that one run reports, and maxPathsShown the fields of each.
	maxFailures, maxPathsShown = 40, 6
	// historyShown is the number of earlier operations that the first failure lists.
	historyShown = 5
)

// run is one scenario under one seed.
type run struct {
	*rand.Rand
	t            *testing.T
	seed         uint64
	kafka, quire *side
	// prefix starts the names of all topics and groups, since runs share the clusters.
	prefix string
	// start is the time of day in milliseconds. The times of records are relative to it.
	start int64
	// versions has the oldest and newest version of each request that both clusters serve.
	versions map[int16][2]int16

	// racyField, if set, ends the paths that depend on the timing of background work, and are not compared.
	racyField string

	topics   int
	history  []string
	failures int
	occurred map[*regexp.Regexp]bool
}

func newRun(t *testing.T, seed uint64, kafka, quire *cluster, occurred map[*regexp.Regexp]bool) *run {
	return &run{
		Rand: rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE([]byte(t.Name()))))),
		t:    t, seed: seed, kafka: newSide(kafka), quire: newSide(quire), occurred: occurred,
		prefix: strings.ToLower(crand.Text()[:6]) + "-", start: time.Now().UnixMilli(), versions: map[int16][2]int16{},
	}
}

func (r *run) play(scenario func(*run)) {
	defer r.kafka.close()
	defer r.quire.close()
	defer func() {
		if r.t.Failed() {
			r.t.Logf("repeat with: -from %d -seeds 1 -run '%s'", r.seed, r.t.Name())
		}
	}()
	r.negotiateVersions()
	defer r.deleteTopics()
	scenario(r)
}

func (r *run) negotiateVersions() {
	var served [2]map[int16]kmsg.ApiVersionsResponseApiKey
	for i, s := range r.sides() {
		served[i] = map[int16]kmsg.ApiVersionsResponseApiKey{}
		r.prepare(s, func() {
			for _, k := range call[*kmsg.ApiVersionsResponse](s, &kmsg.ApiVersionsRequest{}).ApiKeys {
				served[i][k.ApiKey] = k
			}
		})
	}
	for key, q := range served[1] {
		r.versions[key] = [2]int16{max(q.MinVersion, served[0][key].MinVersion), min(q.MaxVersion, served[0][key].MaxVersion)}
	}
}

func (r *run) sides() []*side { return []*side{r.kafka, r.quire} }

// version draws a version of a request that both clusters serve, and that is not below least.
func (r *run) version(key kmsg.Key, least int16) int16 {
	least = max(least, r.versions[key.Int16()][0])
	return int16(r.between(int(least), int(max(least, r.newest(key)))))
}

func (r *run) newest(key kmsg.Key) int16 { return r.versions[key.Int16()][1] }

func (r *run) between(least, most int) int { return least + r.IntN(most-least+1) }

func (r *run) oneIn(n int) bool { return r.IntN(n) == 0 }

func pick[T any](r *run, choices ...T) T { return choices[r.IntN(len(choices))] }

// prepare runs a step whose result is not compared, and which must not fail.
func (r *run) prepare(s *side, step func()) {
	r.t.Helper()
	if f := s.observe(func(*side) facts { step(); return nil }); f != nil {
		r.t.Fatalf("seed %d: %s: %s", r.seed, s.name, f[errorField])
	}
}

// outcome is the result of a comparison.
type outcome struct {
	kafka facts
	// diverged is set if an error code differs, even on purpose. The clusters may then no longer have the same state.
	diverged bool
}

// succeeded reports whether both clusters have performed the operation without an error.
func (o outcome) succeeded() bool {
	for path, value := range o.kafka {
		if isErrorCode(path) && value != errorName(0) {
			return false
		}
	}
	return !o.diverged
}

// compare runs an operation on Kafka and on a random node of Quire. It fails the test if the results differ in a way that
// is not intended. op must not draw random numbers.
func (r *run) compare(description string, op func(*side) facts) outcome {
	r.t.Helper()
	r.quire.node = r.IntN(len(r.quire.conns))
	description = strings.ReplaceAll(description, r.prefix, "")
	kafka, quire := r.kafka.observe(op), r.quire.observe(op)
	if *show {
		r.t.Log(description, "=>", strings.ReplaceAll(fmt.Sprint(kafka), r.prefix, ""))
	}
	result := outcome{kafka: kafka}
	var unintended []string
	for _, path := range differingPaths(kafka, quire) {
		if r.racyField != "" && strings.HasSuffix(path, r.racyField) {
			continue
		}
		result.diverged = result.diverged || isErrorCode(path)
		if p := findDifference(description, path, kafka.get(path), quire.get(path)); p != nil {
			r.occurred[p] = true
		} else {
			unintended = append(unintended, fmt.Sprintf("%s\n\tKafka: %s\n\tQuire: %s", path, kafka.get(path), quire.get(path)))
		}
	}
	if len(unintended) > 0 {
		r.report(description, unintended)
	}
	r.history = append(r.history, description)
	return result
}

func (r *run) report(description string, unintended []string) {
	r.t.Helper()
	if n := len(unintended); n > maxPathsShown {
		unintended = append(unintended[:maxPathsShown], fmt.Sprintf("and %d more", n-maxPathsShown))
	}
	if r.failures++; r.failures == 1 {
		r.t.Logf("the operations before the first failure:\n%s", strings.Join(r.history[max(len(r.history)-historyShown, 0):], "\n"))
	}
	r.t.Errorf("seed %d, operation %d, node %d: %s\n%s",
		r.seed, len(r.history)+1, r.quire.node, description, strings.ReplaceAll(strings.Join(unintended, "\n"), r.prefix, ""))
	if r.failures == maxFailures {
		r.t.FailNow()
	}
}

// request compares the responses to one request.
func (r *run) request(description string, req kmsg.Request) outcome {
	r.t.Helper()
	return r.requestEach(description, func(*side) kmsg.Request { return req })
}

// requestEach is like request for a request that has a cluster's own identifiers.
func (r *run) requestEach(description string, build func(*side) kmsg.Request) outcome {
	r.t.Helper()
	req := build(r.kafka)
	return r.compare(fmt.Sprintf("%s v%d: %s", kmsg.NameForKey(req.Key()), req.GetVersion(), description), func(s *side) facts {
		return s.factsOf(call[kmsg.Response](s, build(s)))
	})
}

// stopIfDiverged ends a scenario whose later operations depend on this one.
func (r *run) stopIfDiverged(o outcome) {
	r.t.Helper()
	if o.diverged {
		r.t.Fatalf("seed %d: the clusters no longer have the same state", r.seed)
	}
}
