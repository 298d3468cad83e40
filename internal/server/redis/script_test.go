package redis

import (
	"runtime"
	"strings"
	"testing"
)

func TestSmallScriptDoesNotWaitForOtherTenantsCompilation(t *testing.T) {
	s := &Server{}
	busy, other := s.newDatabase("busy"), s.newDatabase("other")
	s.compilingLarge.Lock() // a third tenant is compiling a large script
	large := make(chan error, 1)
	go func() {
		_, err := busy.compile("return 1" + strings.Repeat(" ", largeScriptBytes))
		large <- err
	}()
	for len(large) == 0 && busy.compiling.TryLock() {
		busy.compiling.Unlock()
		runtime.Gosched()
	}
	if _, err := other.compile("return 1"); err != nil {
		t.Error(err)
	}
	if len(large) > 0 {
		t.Error("two large scripts were compiled at the same time")
	}
	s.compilingLarge.Unlock()
	if err := <-large; err != nil {
		t.Error(err)
	}
}
