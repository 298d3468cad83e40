package httpfront

import (
	"net/http"
	"net/http/pprof"
	"runtime"
	"sync"
)

// mutexProfile serves the profile of lock contention. Recording slows down every contended lock, so it is on only during a
// request. Like a CPU profile, the result covers the number of seconds in the query, by default 30.
type mutexProfile struct {
	recording sync.Mutex
}

func (p *mutexProfile) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !p.recording.TryLock() {
		http.Error(w, "a mutex profile is already being recorded; retry when it has finished", http.StatusConflict)
		return
	}
	defer p.recording.Unlock()
	if query := r.URL.Query(); query.Get("seconds") == "" && query.Get("debug") == "" {
		query.Set("seconds", "30")
		r = r.Clone(r.Context())
		r.URL.RawQuery = query.Encode()
	}
	defer runtime.SetMutexProfileFraction(runtime.SetMutexProfileFraction(1))
	pprof.Handler("mutex").ServeHTTP(w, r)
}
