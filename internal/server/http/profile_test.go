package httpfront

import (
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"testing/synctest"
)

func TestMutexProfileRecordsOnlyDuringRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var profile mutexProfile
		get := func() *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			profile.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/mutex", nil))
			return w
		}
		before, first := runtime.SetMutexProfileFraction(-1), make(chan *httptest.ResponseRecorder)
		go func() { first <- get() }()
		if synctest.Wait(); runtime.SetMutexProfileFraction(-1) != 1 {
			t.Error("contention is not recorded during the request")
		}
		if second := get(); second.Code != http.StatusConflict {
			t.Errorf("a second request got status %d, want %d", second.Code, http.StatusConflict)
		}
		if w := <-first; w.Code != http.StatusOK || w.Body.Len() == 0 {
			t.Errorf("got status %d and %d bytes", w.Code, w.Body.Len())
		}
		if after := runtime.SetMutexProfileFraction(-1); after != before {
			t.Errorf("the sampling rate is %d after the request, want %d", after, before)
		}
	})
}
