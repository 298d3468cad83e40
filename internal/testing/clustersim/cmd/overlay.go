package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// supportedGo is the release of Go whose sources runtimeEdits was checked against.
const supportedGo = "go1.26"

// edit replaces every match of a regular expression in the standard library's files that match a glob.
type edit struct{ glob, pattern, replacement string }

func replace(file, old, text string) edit { return edit{file, regexp.QuoteMeta(old), text} }

func insertAfter(file, anchor, text string) edit { return replace(file, anchor, "${0}\n"+text) }

func appendTo(file, text string) edit { return edit{file, `\z`, text} }

// runtimeEdits makes the schedule of a synctest bubble a function of a seed. Any change here recompiles every package.
var runtimeEdits = []edit{
	// One seeded generator decides math/rand, map order, select, the order of simultaneous timers and the run queue.
	appendTo("runtime/rand.go", runtimeHooks),
	replace("runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:]); ${0}"),
	insertAfter("runtime/rand.go", "func rand() uint64 {", "if getg().bubble != nil { return simRand() }"),
	replace("runtime/select.go", "cheaprandn(", "randn("),
	replace("runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(simRand())"),
	replace("runtime/proc.go", "randomizeScheduler && next && randn(2) == 0", "next && (gp.bubble == nil || simRand()%2 == 0)"),

	// Real time must not influence the schedule: not by preemption, mutex starvation, the start of a thread, or a
	// background goroutine that makes the run queue overflow.
	insertAfter("runtime/proc.go", "func retake(now int64) uint32 {", "if simState != 0 { return 0 }"),
	replace("runtime/proc.go", "pp.schedtick%61 == 0", "simState == 0 && ${0}"),
	insertAfter("runtime/sema.go", "func internal_sync_nanotime() int64 {", "if b := getg().bubble; b != nil { return b.now }"),
	replace("runtime/rand.go", "mp.cheaprand = rand()", "mp.cheaprand = seed[0]"),
	insertAfter("runtime/mgcscavenge.go", "func (s *scavengerState) wake() {", "if simState != 0 { return }"),
	replace("runtime/runtime2.go", "[256]guintptr", "[1024]guintptr"),
	replace("runtime/proc.go", "[256]guintptr", "[1024]guintptr"),

	// Addresses differ between runs. A select visits its channels in address order, which shapes the timer heap, so
	// channels are ordered by creation instead. Map keys that contain an address all get the same hash.
	insertAfter("runtime/chan.go", "\tlock mutex", "simSerial uintptr"),
	insertAfter("runtime/chan.go", "c.dataqsiz = uint(size)", "c.simSerial = simChannels.Add(1)"),
	appendTo("runtime/chan.go", "var simChannels atomic.Uintptr\n"),
	replace("runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.simSerial"),
	{"internal/runtime/maps/*.go", `((it\.)?typ)\.Hasher\(`, "simHash(${1}, "},
	appendTo("internal/runtime/maps/map.go", mapHash),
	replace("internal/sync/hashtriemap.go", "= mapType.Hasher", "= func(unsafe.Pointer, uintptr) uintptr { return 0 }"),

	// A full table of a map is split by hash, which cannot separate equal hashes. Such a table keeps growing instead.
	{"internal/runtime/maps/table*.go", `([uU]int)16`, "${1}32"},
	replace("internal/runtime/maps/table.go", "if newCapacity <= maxTableCapacity", "${0} || simHasAddress(typ.Key)"),
	replace("internal/runtime/maps/table.go", "if capacity > maxTableCapacity", "${0} && !simHasAddress(typ.Key)"),
	replace("internal/runtime/maps/table.go", "if t.tombstones()*10 < t.capacity", "${0} || t.capacity > maxTableCapacity"),

	// Clients send the process ID and the host name to the brokers.
	replace("os/exec.go", "return syscall.Getpid()", "return 4600"),
	replace("os/sys.go", "return hostname()", `return "simulation", nil`),

	// Virtual time advances while a goroutine waits for a mutex whose holder waits for a slow disk.
	insertAfter("runtime/runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{",
		"waitReasonSyncMutexLock: true, waitReasonSyncRWMutexLock: true, waitReasonSyncRWMutexRLock: true,"),

	// Seeded preemption before a lock replaces preemption by time slice.
	insertAfter("sync/mutex.go", "import (", `"runtime"`),
	insertAfter("sync/mutex.go", "func (m *Mutex) Lock() {", "runtime.SimBeforeLock()"),

	// A goroutine passes its tag, which identifies a simulated process, to the goroutines and timers that it starts.
	{"runtime/runtime2.go", `\tbubble +\*synctestBubble\n`, "${0}simTag int\n"},
	insertAfter("runtime/proc.go", "newg.bubble = callergp.bubble", "newg.simTag = callergp.simTag"),
	insertAfter("runtime/time.go", "type timer struct {", "simTag int"),
	insertAfter("runtime/time.go", "t := new(timeTimer)", "t.simTag = getg().simTag"),
	insertAfter("runtime/time.go", "gp.bubble = bubble", "gp.simTag = t.simTag"),

	// The heap grows quickly between the rare collections, and huge pages save most of the page faults.
	{"runtime/mem_linux.go", `if debug.disablethp != 0 \{`, "sysHugePageOS(v, n)\n${0}"},
}

// runtimeHooks has the functions that package clustersim declares in runtime_test.go.
const runtimeHooks = `
var (
	simState uint64
	simHook  func()
)

//go:linkname simStart
func simStart(seed uint64, beforeLock func()) { simState, simHook = seed<<1|1, beforeLock }

//go:linkname simTag
func simTag() int { return getg().simTag }

//go:linkname simSetTag
func simSetTag(tag int) { getg().simTag = tag }

func SimBeforeLock() {
	if gp := getg(); simHook != nil && gp.bubble != nil && gp != gp.bubble.root && gp == gp.m.curg && gp.m.locks == 0 {
		simHook()
	}
}

//go:nosplit
func simRand() uint64 {
	simState += 0x9e3779b97f4a7c16
	hi, lo := math.Mul64(simState, simState^0xd1342543de82ef95)
	return hi ^ lo
}
`

const mapHash = `
func simHash(typ *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr {
	if typ.Key.Pointers() && simHasAddress(typ.Key) {
		return 0
	}
	return typ.Hasher(key, seed)
}

func simHasAddress(t *abi.Type) bool {
	switch t.Kind() {
	case abi.String:
		return false
	case abi.Array:
		return simHasAddress(t.Elem())
	case abi.Struct:
		for _, f := range t.StructType().Fields {
			if simHasAddress(f.Typ) {
				return true
			}
		}
		return false
	}
	return t.Pointers()
}
`

// overlay is the file that the go command's -overlay flag reads.
type overlay struct{ Replace map[string]string }

func readOverlay(file string) (overlay, error) {
	var o overlay
	data, err := os.ReadFile(file)
	if err != nil {
		return o, fmt.Errorf("--overlay: %w", err)
	}
	if err := json.Unmarshal(data, &o); err != nil || o.Replace == nil {
		return o, fmt.Errorf(`--overlay: %s must have the form {"Replace": {"FILE": "REPLACEMENT"}}`, file)
	}
	return o, nil
}

// checkGoVersion rejects other releases even if the edits apply, since they may have new sources of randomness.
func checkGoVersion(version string) error {
	if strings.HasPrefix(version, supportedGo+".") {
		return nil
	}
	return fmt.Errorf("the simulation edits the runtime of %s, but this is %s; install %[1]s, or see \"A new Go release\" in %[3]s/README.md",
		supportedGo, version, packageDir)
}

// applyEdits returns the edited contents of files under src, by path. It changes no file.
func applyEdits(src string, edits []edit) (map[string][]byte, error) {
	edited := map[string][]byte{}
	for _, e := range edits {
		files, err := filepath.Glob(filepath.Join(src, e.glob))
		if err != nil {
			return nil, err
		}
		pattern, applied := regexp.MustCompile(e.pattern), false
		for _, file := range files {
			text, ok := edited[file]
			if !ok {
				if text, err = os.ReadFile(file); err != nil {
					return nil, err
				}
			}
			if pattern.Match(text) {
				edited[file], applied = pattern.ReplaceAll(text, []byte(e.replacement)), true
			}
		}
		if !applied {
			return nil, fmt.Errorf("%s of this Go version has no match for `%s`; update runtimeEdits in %s/cmd", e.glob, e.pattern, packageDir)
		}
	}
	return edited, nil
}

// write stores the edited files in dir, adds them to the overlay, and returns the path of the overlay's file.
func (o overlay) write(dir string, edited map[string][]byte) (string, error) {
	for file, text := range edited {
		o.Replace[file] = filepath.Join(dir, fmt.Sprint(len(o.Replace), "-", filepath.Base(file)))
		if err := os.WriteFile(o.Replace[file], text, 0o600); err != nil {
			return "", err
		}
	}
	data, err := json.Marshal(o)
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "overlay.json")
	return file, os.WriteFile(file, data, 0o600)
}
