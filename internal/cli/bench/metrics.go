package bench

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/status"
)

// metricValues is a snapshot of /metrics, keyed by name and labels and summed over the nodes of a cluster. It
// is nil if metrics are unavailable.
type metricValues map[string]float64

// scrapeTimeout and scrapeBytes limit the duration and size of one scrape.
const (
	scrapeTimeout = 10 * time.Second
	scrapeBytes   = 4 << 20
)

// scrape fetches and sums the metrics of the brokers at the given HTTP addresses.
func scrape(ctx context.Context, addrs []string) (sum metricValues, err error) {
	for _, addr := range addrs {
		m, err := scrapeOne(ctx, addr)
		if err != nil {
			return nil, err
		}
		if sum == nil {
			sum = metricValues{}
		}
		for name, value := range m {
			sum[name] += value
		}
	}
	return sum, nil
}

func scrapeOne(ctx context.Context, addr string) (metricValues, error) {
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return nil, status.New(status.UsageError, "invalid --metrics address: %w", err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, status.New(status.Unavailable, "cannot read the broker's metrics: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, status.New(status.Unavailable, "cannot read the broker's metrics: %s", resp.Status)
	}
	return parseMetrics(io.LimitReader(resp.Body, scrapeBytes))
}

// parseMetrics parses the Prometheus text format: a name with labels, a space and a value.
func parseMetrics(r io.Reader) (metricValues, error) {
	m := metricValues{}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		line := lines.Text()
		at := strings.LastIndexByte(line, ' ')
		if at < 0 || strings.HasPrefix(line, "#") {
			continue
		}
		value, err := strconv.ParseFloat(line[at+1:], 64)
		if err != nil {
			return nil, status.New(status.Internal, "invalid line in the broker's metrics: %q", line)
		}
		m[line[:at]] = value
	}
	if err := lines.Err(); err != nil {
		return nil, status.New(status.Unavailable, "cannot read the broker's metrics: %w", err)
	}
	return m, nil
}

// Names of the metrics that the benchmarks use.
const (
	meterCPU    = "process_cpu_seconds_total"
	meterMemory = "process_resident_memory_bytes"
	meterBytes  = "quire_produce_bytes_total"
)

func meterSyncs(kind string) string { return `quire_fsync_seconds_count{kind="` + kind + `"}` }

// syncKinds are the reasons for which the broker calls fdatasync.
var syncKinds = []string{"journal", "direct", "checkpoint"}

// usage is the broker's resource usage between two scrapes.
type usage struct{ before, after metricValues }

func (u usage) known() bool { return u.before != nil && u.after != nil }

func (u usage) of(name string) float64 { return u.after[name] - u.before[name] }

func (u usage) cpu() time.Duration { return time.Duration(u.of(meterCPU) * float64(time.Second)) }

// syncs returns the number of fdatasync calls by reason, and in total.
func (u usage) syncs() (by map[string]uint64, all uint64) {
	by = map[string]uint64{}
	for _, kind := range syncKinds {
		by[kind] = uint64(u.of(meterSyncs(kind)))
		all += by[kind]
	}
	return by, all
}

// flushBytes returns the average number of produced bytes per sync on the write path.
func (u usage) flushBytes() int {
	by, _ := u.syncs()
	n := by["journal"] + by["direct"]
	if n == 0 {
		return 0
	}
	return int(u.of(meterBytes)) / int(n)
}
