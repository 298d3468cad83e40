package httpfront

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// jobsInput decodes the fields with which a transaction names a queue's jobs, and says how their leases end.
type jobsInput struct {
	req *quirev1.CommitRequest
	// list is the name of the field that has the receipts.
	list    string
	failure quirev1.SettleRequest
}

var failureVerdicts = map[string]quirev1.SettleRequest_Verdict{
	"nack": quirev1.SettleRequest_VERDICT_NACK, "reject": quirev1.SettleRequest_VERDICT_REJECT, "snooze": quirev1.SettleRequest_VERDICT_SNOOZE,
}

func (in *jobsInput) parseField(name string, raw []byte) (err error) {
	switch name {
	case "ack", "nack", "reject", "snooze":
		return jsonl.Elements(raw, func(receipt []byte) error { return in.addReceipt(name, receipt) })
	case "delay":
		in.failure.DelayMs, err = millisField(name, raw)
	case "default_delay":
		in.failure.DefaultDelayMs, err = millisField(name, raw)
	case "reason":
		// As in a settle request, invalid characters are replaced: the text of an error must not cost a failure its effects.
		if json.Unmarshal(raw, &in.failure.Reason) != nil {
			err = errors.New(`"reason" must be a string`)
		}
	default:
		err = fmt.Errorf("unknown field %.40q", name)
	}
	return err
}

// millisField decodes a duration such as "90s". An empty one is 0.
func millisField(name string, raw []byte) (uint64, error) {
	text, err := jsonl.String(name, raw)
	if err != nil || text == "" {
		return 0, err
	}
	d, err := api.ParseDuration(text)
	if err != nil {
		return 0, fmt.Errorf("invalid %s %.40q: %v", name, text, err)
	}
	return api.Millis(d), nil
}

func (in *jobsInput) addReceipt(list string, raw []byte) error {
	if in.list != "" && in.list != list {
		return fmt.Errorf("%q and %q cannot be used together: a transaction ends all its leases in one way", in.list, list)
	}
	if in.list = list; len(in.req.Receipts) == maxClaim {
		return fmt.Errorf("%q must have at most %d receipts", list, maxClaim)
	}
	receipt, err := jsonl.String(list, raw)
	in.req.Receipts = append(in.req.Receipts, receipt)
	return err
}

// finish completes the request once all fields are parsed.
func (in *jobsInput) finish() error {
	f := &in.failure
	if f.Verdict = failureVerdicts[in.list]; f.Verdict != quirev1.SettleRequest_VERDICT_UNSPECIFIED {
		in.req.Failure = f
	} else if in.list == "ack" && (f.DelayMs > 0 || f.DefaultDelayMs > 0 || f.Reason != "") {
		return errors.New(`"delay", "default_delay" and "reason" cannot be used with "ack"`)
	}
	return nil
}
