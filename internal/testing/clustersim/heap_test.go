//go:build simruntime

package clustersim

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"runtime"
	"slices"
	"strings"
)

// heapSampleBytes is the mean distance between the allocations that a heap profile samples.
const heapSampleBytes = 512

// heapProfile is the live heap of the brokers and clients, in bytes by allocating function. It leaves out the simulated
// disks, network and bucket.
type heapProfile map[string]int

// profileHeap makes heapProfile precise. Call it before the simulation starts.
func profileHeap() { runtime.MemProfileRate = heapSampleBytes }

func (w *world) heapProfile() heapProfile {
	p := heapProfile{}
	w.scheduler.quiesce(func() {
		for range 3 { // two collections empty a sync.Pool, and the profile lags by one
			runtime.GC()
		}
		n, _ := runtime.MemProfile(nil, false)
		records := make([]runtime.MemProfileRecord, n+100)
		n, _ = runtime.MemProfile(records, false)
		for _, r := range records[:n] {
			if site := allocatingFunction(r.Stack()); site != "" && r.InUseObjects() > 0 {
				p[site] += unsample(r.InUseBytes(), r.InUseObjects())
			}
		}
	})
	return p
}

// allocatingFunction returns the innermost of Quire's functions on a stack, or "" if that is test code.
func allocatingFunction(stack []uintptr) string {
	for frames, more := runtime.CallersFrames(stack), true; more; {
		var f runtime.Frame
		switch f, more = frames.Next(); {
		case strings.Contains(f.Function, "/internal/testing/"):
			return ""
		case strings.HasPrefix(f.Function, "github.com/quirelog/"):
			name, _, _ := strings.Cut(f.Function, "[")
			return path.Base(name)
		}
	}
	return ""
}

// unsample estimates the size of all objects from that of the sampled ones.
func unsample(bytes, objects int64) int {
	return int(float64(bytes) / -math.Expm1(-float64(bytes/objects)/heapSampleBytes))
}

func (p heapProfile) inPackage(name string) (n int) {
	for site, bytes := range p {
		if strings.HasPrefix(site, name+".") {
			n += bytes
		}
	}
	return n
}

func (p heapProfile) total() (n int) {
	for _, bytes := range p {
		n += bytes
	}
	return n
}

// growthSince names the functions whose memory has grown most.
func (p heapProfile) growthSince(before heapProfile) string {
	sites := namesOf(p)
	slices.SortStableFunc(sites, func(a, b string) int { return cmp.Compare(p[b]-before[b], p[a]-before[a]) })
	var list []string
	for _, site := range sites[:min(len(sites), 20)] {
		list = append(list, fmt.Sprintf("%s %+d", site, p[site]-before[site]))
	}
	return strings.Join(list, ", ")
}
