package main

import (
	"fmt"
	"os"
	"time"

	"github.com/quirelog/quire/internal/cli/bench"
)

// recordCosts holds the CPU time per record of several runs, in microseconds, and the broker's peak memory.
type recordCosts struct {
	broker, client []float64
	peak           uint64
}

// measure calls run, which returns a number of records. It records their costs and returns their rate.
func (c *recordCosts) measure(broker node, run func() (int, error)) (perSecond float64, err error) {
	cpu := func() (b, self time.Duration, err error) {
		if b, _, err = processUsage(broker.pid); err == nil {
			self, _, err = processUsage(os.Getpid())
		}
		return b, self, err
	}
	brokerBefore, clientBefore, err := cpu()
	if err != nil {
		return 0, err
	}
	start := time.Now()
	n, err := run()
	if err != nil {
		return 0, err
	}
	elapsed := time.Since(start)
	brokerAfter, clientAfter, err := cpu()
	c.broker = append(c.broker, sample{requests: n, cpu: brokerAfter - brokerBefore}.cpuMicrosPerOp())
	c.client = append(c.client, sample{requests: n, cpu: clientAfter - clientBefore}.cpuMicrosPerOp())
	return float64(n) / elapsed.Seconds(), err
}

func (c recordCosts) String() string {
	return fmt.Sprintf("CPU time per record %.2f µs in the broker and %.2f µs in the client; the broker's peak memory %d MiB",
		bench.Median(c.broker), bench.Median(c.client), c.peak>>20)
}
