//go:build ci

package costs

import (
	"fmt"
	"math"
	"slices"
	"testing"
)

// cost is the broker's work for one request. The system calls include the syncs.
type cost struct{ allocations, kibibytes, syscalls, syncs int }

// varies stands for a count that depends on scheduling, and is therefore not checked.
const varies = math.MaxInt

// budgets holds the cost of each request as it was last measured. With -v, the test prints the costs in the same form.
var budgets = []struct {
	name   string
	shape  shape
	budget cost // allocations, KiB allocated, system calls, syncs
}{
	{"native-write-1", nativeWrite(1), cost{12, 1, 5, 1}},
	{"native-write-100", nativeWrite(100), cost{12, 13, 5, 1}},
	{"native-write-2000", nativeWrite(2000), cost{25, 226, varies, 1}}, // bypasses the journal; TCP delivers it in pieces
	{"native-read-100", nativeRead(100), cost{42, 3, 2, 0}},
	{"put", put, cost{17, 2, 5, 1}},
	{"get", get, cost{7, 1, 2, 0}},
	{"queue-claim", claim, cost{27, 2, 2, 0}},
	{"queue-ack", ack, cost{46, 4, 5, 1}},
	{"redis-set", redisSet, cost{17, 1, 5, 1}},
	{"redis-get", redisGet, cost{0, 0, 2, 0}},
	{"kafka-produce-1", kafkaProduce(1, 1), cost{35, 3, 5, 1}},
	{"kafka-produce-500-lz4", kafkaProduce(1, 500), cost{37, 9, 5, 1}},
	{manyPartitions, kafkaProduce(50, 10), cost{1116, 75, 4, 1}},
	{"kafka-fetch-500-lz4", kafkaFetch(500), cost{41, 3, 2, 0}},
}

// manyPartitions runs only on one processor. On a second, a group commit could start before the request has reached its last
// partition.
const manyPartitions = "kafka-produce-50-partitions"

const (
	// warmUpRequests fill the broker's pools and move the connection into an event loop.
	warmUpRequests  = 30
	countedRequests = 60
)

// A broker has event loops on two processors and none on one. A connection also leaves its loop when the machine stalls, so a
// budget must cover the more expensive of the two paths.
func TestRequestsStayWithinBudget(t *testing.T) {
	for _, row := range budgets {
		t.Run(row.name, func(t *testing.T) {
			got := measure(t, row.shape, 1)
			if row.name != manyPartitions {
				got = got.max(measure(t, row.shape, 2))
			}
			t.Logf("cost{%d, %d, %d, %d}", got.allocations, got.kibibytes, got.syscalls, got.syncs)
			if got.syscalls < 2 || got.syncs == 0 && row.budget.syncs > 0 {
				t.Error("a request needs a read and a write, and a durable one a sync: either the broker or parseTrace omits calls")
			}
			if excess := got.exceeds(row.budget); excess != "" {
				t.Errorf("the request has become more expensive:\n%s"+
					"Remove the new work from its path. If it is worth its price, raise the row in the table budgets and give the reason in the commit.\n"+
					"To compare with an earlier commit, run on both: go test -tags ci -v -run '/^%s$' ./internal/testing/costs", excess, row.name)
			}
		})
	}
}

// measure returns the typical cost of a request to a new broker.
func measure(t *testing.T, prepare shape, processors int) cost {
	b := startBroker(t, processors)
	step := prepare(t, b)
	for range warmUpRequests {
		step(func(request func()) { request() })
	}
	for range countedRequests {
		step(b.count)
	}
	c, calls := typicalCost(b.stop())
	t.Logf("GOMAXPROCS=%d: %d allocations, %v", processors, c.allocations, calls)
	return c
}

func (c cost) max(d cost) cost {
	return cost{max(c.allocations, d.allocations), max(c.kibibytes, d.kibibytes), max(c.syscalls, d.syscalls), max(c.syncs, d.syncs)}
}

// exceeds returns a line for each count that is above its budget. Only memory has a tolerance, because the broker
// allocates slightly differently when it finds the disk slow.
func (c cost) exceeds(budget cost) (lines string) {
	check := func(name string, got, limit, tolerance int) {
		if got-tolerance > limit {
			lines += fmt.Sprintf("  %d %s, but the budget is %d\n", got, name, limit)
		}
	}
	check("allocations", c.allocations, budget.allocations, 2+budget.allocations/50)
	check("KiB allocated", c.kibibytes, budget.kibibytes, 1+budget.kibibytes/50)
	check("system calls", c.syscalls, budget.syscalls, 0)
	check("syncs", c.syncs, budget.syncs, 0)
	return lines
}

// typicalCost returns the lowest decile of each count, and the system calls of a request with that many.
func typicalCost(samples []sample) (c cost, calls map[string]int) {
	i := len(samples) / 10
	decile := func(count func(sample) int) int {
		slices.SortFunc(samples, func(a, b sample) int { return count(a) - count(b) })
		return count(samples[i])
	}
	c.allocations = decile(func(s sample) int { return s.allocations })
	c.kibibytes = decile(func(s sample) int { return (s.bytes + 1023) / 1024 })
	c.syncs = decile(func(s sample) int { return countSyncs(s.calls) })
	c.syscalls = decile(func(s sample) int { return len(s.calls) })
	calls = map[string]int{}
	for _, name := range samples[i].calls {
		calls[name]++
	}
	return c, calls
}
