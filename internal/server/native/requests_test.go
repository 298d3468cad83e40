package native

import "testing"

// A connection must wait until every response is queued. Freeing a request's ID is not enough.
func TestRequestsDrainAfterResponsesAreQueued(t *testing.T) {
	r := requests{limit: 2}
	for id := range uint64(2) {
		if err := r.begin(id+2, uncancelable); err != nil {
			t.Fatal(err)
		}
	}
	settled := r.drained()
	r.end(2)
	r.markResponded()
	r.end(3)
	select {
	case <-settled:
		t.Fatal("completed before the last response")
	default:
	}
	r.markResponded()
	<-settled
}
