package jobs

import (
	"encoding/xml"
	"errors"
	"strings"
	"testing"
	"time"
)

type audit struct {
	By string `json:"by"`
}

type order struct {
	audit
	Due   time.Time `json:"due"`
	Items []struct {
		Count int `json:"count"`
	} `json:"items"`
}

func (o *order) Validate() error {
	if o.By == "nobody" {
		return errors.New("an order needs an author")
	}
	return nil
}

func TestInvalidPayloadNamesFieldAndCause(t *testing.T) {
	for payload, want := range map[string]string{
		`{"by":7}`:                              `field "by": expected string, got number`,
		`{"items":[{"count":1},{"count":"2"}]}`: `field "items.1.count": expected int, got string`,
		`{"items":{"count":1}}`:                 `field "items": expected array, got object`,
		`{"by":"ada","due":"tomorrow"}`:         `field "due": parsing time "tomorrow"`,
		`{"by":"nobody"}`:                       `an order needs an author`,
		`[1]`:                                   `expected object, got array`,
		` null `:                                `expected object, got null`,
		`not json`:                              `invalid character`,
		``:                                      `unexpected end of JSON input`,
	} {
		direct, pointer := Define[order]("t", "q").decode([]byte(payload), new(order)), Define[*order]("t", "q").decode([]byte(payload), new(*order))
		for _, err := range []error{direct, pointer} {
			if err == nil || !strings.HasPrefix(err.Error(), "invalid payload: "+want) {
				t.Errorf("decoding %s: %v, want %s", payload, err, want)
			}
		}
	}
}

func TestArgumentsSurviveEncoding(t *testing.T) {
	for _, d := range []Definition[[]int]{Define[[]int]("t", "q"), Define[[]int]("t", "q").WithCodec(xml.Marshal, xml.Unmarshal)} {
		tx := d.NewJob(nil).Tx
		d.EnqueueIn(tx, []int{7}, Key("ada"), Delay(time.Hour))
		tx.Put("t", []byte("other"), nil)
		got, err := d.EnqueuedIn(tx)
		if e := tx.Effects()[0]; err != nil || len(got) != 1 || got[0][0] != 7 || string(e.Key) != "ada" || e.NotBefore.IsZero() {
			t.Errorf("EnqueuedIn = %v, %v, with the effect %+v", got, err, e)
		}
	}
}

func TestJobThatCannotBeEnqueuedFailsTransaction(t *testing.T) {
	orders := Define[*order]("t", "q")
	for want, enqueue := range map[string]func(*Job[*order]){
		"needs an author": func(job *Job[*order]) { orders.EnqueueIn(job.Tx, &order{audit: audit{"nobody"}}) },
		"got null":        func(job *Job[*order]) { orders.EnqueueIn(job.Tx, nil) },
		"does not apply":  func(job *Job[*order]) { orders.EnqueueIn(job.Tx, &order{}, MessageID("a")) },
	} {
		job := orders.NewJob(nil)
		enqueue(job)
		if _, err := orders.EnqueuedIn(job.Tx); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the transaction has the error %v, want %q", err, want)
		}
	}
}
