package coord

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCloseInterruptsWaitsAndRefusesNewWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := NewEnv(nil, nil, nil)
		var err error
		env.Go(func() { err = env.Await(t.Context(), nil, time.Hour) })
		env.Close()
		if err != error(ErrNotCoordinator) {
			t.Errorf("the wait ended with %v, want an error that makes the request go elsewhere", err)
		}
		if env.Go(func() {}) {
			t.Error("a goroutine was started after Close")
		}
	})
}
