package httpfront

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// commitPath is the route for transactions that only write, and acknowledge no queue records or group batch.
const commitPath = "/v1/commit"

// maxCommitBytes limits the request body of a transaction. The largest transaction fits even in base64.
const maxCommitBytes = 2 * wire.MaxTxBytes

func transactionRoutes() []route {
	all := []route{
		{
			path: queuePath + "/commit", serve: (*request).commitJobs, requestBodies: []any{commitJobsRequest{}},
			summary: "Acknowledge, nack, reject or snooze claimed records and apply effects, all or nothing",
		},
		{
			path: groupPath + "/commit", serve: (*request).commitBatch, requestBodies: []any{commitBatchRequest{}},
			summary: "Commit a member's batch and apply effects, all or nothing, and return its next cursor",
		},
		{
			path: commitPath, serve: (*request).commitEffects, requestBodies: []any{commitEffectsRequest{}},
			summary: "Apply effects, all or nothing, once for each Idempotency-Key",
		},
	}
	for i := range all {
		all[i].method, all[i].access, all[i].responseBodies = http.MethodPost, writes, []any{commitResponse{}}
	}
	return all
}

// These types only provide OpenAPI schemas. The bodies are decoded by parseCommit.
type (
	commitEffectsRequest struct {
		Effects []effectObject `json:"effects"`
	}
	commitJobsRequest struct {
		Ack          []string       `json:"ack,omitempty"`
		Nack         []string       `json:"nack,omitempty"`
		Reject       []string       `json:"reject,omitempty"`
		Snooze       []string       `json:"snooze,omitempty"`
		Delay        string         `json:"delay,omitempty"`
		DefaultDelay string         `json:"default_delay,omitempty"`
		Reason       string         `json:"reason,omitempty"`
		Effects      []effectObject `json:"effects,omitempty"`
	}
	commitBatchRequest struct {
		Done    string         `json:"done"`
		Mixed   bool           `json:"mixed,omitempty"`
		Effects []effectObject `json:"effects,omitempty"`
	}
	effectObject struct {
		Append    string         `json:"append,omitempty"`
		Put       string         `json:"put,omitempty"`
		Delete    string         `json:"delete,omitempty"`
		Add       string         `json:"add,omitempty"`
		Key       any            `json:"key,omitempty"`
		Value     any            `json:"value,omitempty"`
		Delta     int64          `json:"delta,omitempty"`
		TTL       string         `json:"ttl,omitempty"`
		KeepTTL   bool           `json:"keep_ttl,omitempty"`
		IfVersion string         `json:"if_version,omitempty"`
		IfAbsent  bool           `json:"if_absent,omitempty"`
		Headers   map[string]any `json:"headers,omitempty"`
		Time      string         `json:"time,omitempty"`
		NotBefore string         `json:"not_before,omitempty"`
		Expires   string         `json:"expires,omitempty"`
		Deleted   bool           `json:"deleted,omitempty"`
	}
)

// commitResponse is the result of a transaction.
type commitResponse struct {
	// Repeated is set if an earlier request committed the transaction.
	Repeated bool `json:"repeated"`
	// Cursor is the token that a group member must send as "done" in its next request.
	Cursor string `json:"cursor,omitempty"`
}

// commitJobs commits a transaction that ends the leases of records claimed from a queue.
func (q *request) commitJobs() error {
	return q.commit("ack", func(req *quirev1.CommitRequest, _ batchInput) (commitResponse, error) {
		if len(req.Receipts) == 0 {
			return commitResponse{}, invalid(`request body has no receipts: list them in "ack", "nack", "reject" or "snooze"`)
		}
		req.Topic, req.Queue = q.topic, q.pathValue("queue")
		res, err := q.session.Transactions().Commit(q.Context(), req)
		return commitResponse{Repeated: res.GetRepeated()}, err
	})
}

// batchInput holds the fields with which a transaction names a group member's batch.
type batchInput struct {
	// done is the member's token.
	done string
	// mixed allows the transaction although the member is not transactional.
	mixed bool
}

// errNotTransactional rejects the transaction of a member that "next" can commit too. The broker cannot tell a "next"
// after a lost transaction from an ordinary one, so a client must choose that risk explicitly.
var errNotTransactional = &httpError{
	err: status.New(status.InvalidArgument,
		`the member did not join as transactional, so a "next" after a lost "commit" would commit its batch without the effects`),
	hint: `join again: send "next" with "transactional": true and without "done"`,
}

// commitBatch commits a transaction that advances a group member's cursor past its current batch.
func (q *request) commitBatch() error {
	return q.commit("done", func(req *quirev1.CommitRequest, in batchInput) (res commitResponse, err error) {
		m, err := q.member(in.done)
		if err != nil {
			return res, err
		}
		if !m.Transactional() && !in.mixed {
			return res, errNotTransactional
		}
		res.Repeated, err = m.CommitTransaction(q.Context(), req)
		if errors.Is(err, api.ErrLate) {
			res.Repeated, err = true, nil
		}
		res.Cursor = m.Token()
		return res, fenced(err)
	})
}

// abandonBatch calls AbandonBatch for the group member that the token done identifies, if err means that its
// transaction was permanently rejected. The client then cannot commit the batch without the transaction's effects.
func (q *request) abandonBatch(done string, err error) {
	if row := status.Lookup(status.CodeOf(err)); row.Retryable || row.Outcome != status.NotApplied {
		return
	}
	if m, err := q.member(done); err == nil {
		m.AbandonBatch(q.Context())
	}
}

// commitEffects commits a transaction that only writes. Its Idempotency-Key header deduplicates retries.
func (q *request) commitEffects() error {
	id, err := q.idempotency()
	if err != nil {
		return err
	}
	if id.MessageID == "" {
		return invalid("a transaction without an input needs an Idempotency-Key header, so that a retry is applied only once")
	}
	return q.commit("", func(req *quirev1.CommitRequest, _ batchInput) (commitResponse, error) {
		req.MessageId = []byte(id.MessageID)
		res, err := q.session.Transactions().Commit(q.Context(), req)
		return commitResponse{Repeated: res.GetRepeated()}, err
	})
}

// commit parses the transaction in the request body, passes it to send, and responds with the result. input names the
// JSON field that holds the transaction's input, as in parseCommit.
func (q *request) commit(input string, send func(*quirev1.CommitRequest, batchInput) (commitResponse, error)) (err error) {
	// Wait for the rate limits before the body takes shared memory. The storage quota depends on the effects, so
	// the request API applies it later.
	if q.session, err = q.session.Admit(q.Context(), api.Free); err != nil {
		return err
	}
	body, release, err := q.readBody(maxCommitBytes)
	if status.CodeOf(err) == status.RecordTooLarge {
		err = status.New(status.BatchTooLarge, "request body exceeds the limit of %d bytes: split the transaction", maxCommitBytes)
	}
	if err != nil {
		return err
	}
	defer release()
	var res commitResponse
	req, in, err := parseCommit(body, input)
	if err == nil {
		res, err = send(req, in)
	}
	if err != nil {
		q.abandonBatch(in.done, err)
		return err
	}
	q.reportDeduplication(res.Repeated, 0)
	return q.writeJSON(res)
}

// parseCommit decodes the request body of a transaction. input names the field that is allowed besides "effects":
// "ack" (which also allows the fields of jobsInput), "done" (which also allows "mixed"), or "" for none. req refers to the memory of body. in is returned even if an
// effect is invalid, so that the caller can abandon the batch.
func parseCommit(body []byte, input string) (req *quirev1.CommitRequest, in batchInput, err error) {
	req = &quirev1.CommitRequest{}
	var effectErr error
	jobs := jobsInput{req: req}
	err = jsonl.Members(body, func(name string, raw []byte) (err error) {
		switch {
		case name == "effects":
			effectErr = cmp.Or(effectErr, jsonl.Elements(raw, func(object []byte) error { return addEffect(req, object) }))
			return nil
		case input == "ack":
			return jobs.parseField(name, raw)
		case name == "done" && input == "done":
			in.done, err = jsonl.String(name, raw)
			return err
		case name == "mixed" && input == "done":
			if json.Unmarshal(raw, &in.mixed) != nil {
				return fmt.Errorf(`"mixed" must be true or false, got %.40s`, raw)
			}
			return nil
		}
		return fmt.Errorf("unknown field %.40q", name)
	})
	err = cmp.Or(effectErr, err, jobs.finish())
	switch code := status.CodeOf(err); code {
	case "":
	case status.Internal: // the error has no code
		err = invalid("invalid request body: %w", err)
	default:
		err = status.New(code, "%w", err)
	}
	return req, in, err
}

var effectKinds = map[string]quirev1.Effect_Kind{
	jsonl.EffectAppend: quirev1.Effect_KIND_APPEND, jsonl.EffectPut: quirev1.Effect_KIND_PUT,
	jsonl.EffectDelete: quirev1.Effect_KIND_DELETE, jsonl.EffectAdd: quirev1.Effect_KIND_ADD,
}

// addEffect decodes an effect and adds it to req. It fails as soon as req has too many effects or topics, which bounds
// the memory of the decoded request.
func addEffect(req *quirev1.CommitRequest, object []byte) error {
	parsed, err := jsonl.ParseEffect(object, api.ParseDuration)
	if err != nil {
		return fmt.Errorf("effect %d: %w", len(req.Effects)+1, err)
	}
	target := slices.IndexFunc(req.Targets, func(t *quirev1.Target) bool { return t.Topic == parsed.Topic })
	if target < 0 {
		target, req.Targets = len(req.Targets), append(req.Targets, &quirev1.Target{Topic: parsed.Topic})
	}
	e := &quirev1.Effect{
		Target: uint32(target), Delta: parsed.Delta, KeepTtl: parsed.KeepTTL, IfAbsent: parsed.IfAbsent, IfVersion: parsed.IfVersion,
		TtlUs: (uint64(parsed.TTL) + uint64(time.Microsecond) - 1) / uint64(time.Microsecond),
	}
	wire.SetRecord(e, &parsed.Record)
	e.Kind = effectKinds[parsed.Kind]
	req.Effects = append(req.Effects, e)
	return wire.CheckTxSize(0, len(req.Effects), len(req.Targets))
}
