package httpfront

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// maxObjectBytes limits the size of a JSON request body.
const maxObjectBytes = 1 << 20

// decodeJSON decodes the body as one JSON object. It ignores Content-Type, because curl labels bodies as forms
// by default. An empty body counts as an empty object. Unknown and duplicate fields are rejected.
func (q *request) decodeJSON(into any) error {
	body, release, err := q.readBody(maxObjectBytes)
	if err != nil {
		return err
	}
	defer release()
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	if err = dec.Decode(into); err == nil {
		if _, more := dec.Token(); !errors.Is(more, io.EOF) {
			err = errors.New("expected a single JSON value")
		}
	}
	if err == nil {
		err = checkDuplicateFields(json.NewDecoder(bytes.NewReader(body)))
	}
	if wrong := (*json.UnmarshalTypeError)(nil); errors.As(err, &wrong) && wrong.Field != "" {
		err = fmt.Errorf("field %q must be %s, got %s", wrong.Field, kindOf(wrong.Type), wrong.Value)
	}
	if err != nil {
		return invalid("invalid request body: %w", err)
	}
	return nil
}

func kindOf(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Slice:
		return "a list"
	case reflect.Map, reflect.Struct:
		return "an object"
	}
	return "a number"
}

// checkDuplicateFields returns an error if any object in the next JSON value repeats a field, ignoring case.
// encoding/json would silently keep the last one.
func checkDuplicateFields(dec *json.Decoder) error {
	t, err := dec.Token()
	if err != nil {
		return err
	}
	open, _ := t.(json.Delim)
	seen := map[string]bool{}
	for open != 0 && dec.More() {
		if open == '{' {
			name, err := dec.Token()
			if err != nil {
				return err
			}
			folded := strings.ToLower(name.(string))
			if seen[folded] {
				return fmt.Errorf("duplicate field %q", name)
			}
			seen[folded] = true
		}
		if err := checkDuplicateFields(dec); err != nil {
			return err
		}
	}
	if open != 0 {
		_, err = dec.Token()
	}
	return err
}

// writeJSON marshals a value and sends it as the response.
func (q *request) writeJSON(answer any) error {
	body, err := json.Marshal(answer)
	if err != nil {
		return status.New(status.Internal, "%w", err)
	}
	return q.writeJSONBytes(append(body, '\n'))
}

// list sends items as JSON Lines.
func list[T any](q *request, items []T) error {
	q.w.Header().Set("Content-Type", linesType)
	q.w.Header().Set("Cache-Control", "no-store")
	out := newLineWriter(q.w)
	defer out.release()
	for _, item := range items {
		line, err := json.Marshal(item)
		if err != nil {
			return status.New(status.Internal, "%w", err)
		}
		out.buf = append(out.buf, line...)
		out.endLine()
	}
	return out.flush()
}

// callCoordinator sends a group or queue request to the coordinator and returns its response.
func callCoordinator[T wire.Message](ctx context.Context, q *request, t wire.Type, m wire.Message) (answer T, err error) {
	a, err := q.coordinator.Handle(ctx, t, m)
	if err != nil {
		return answer, causeIfDone(ctx, err)
	}
	return a.(T), nil
}

// since returns the seconds elapsed since a Unix time in microseconds, or 0 if that time is zero.
func since(us int64) float64 {
	if us == 0 {
		return 0
	}
	return max(time.Since(time.UnixMicro(us)).Seconds(), 0)
}

// toJSONNames converts setting names from the broker's kebab-case to the snake_case used in JSON.
func toJSONNames(values map[string]string) map[string]string {
	return renamed(values, "-", "_")
}

func fromJSONNames(values map[string]string) map[string]string { return renamed(values, "_", "-") }

func renamed(values map[string]string, from, to string) map[string]string {
	out := make(map[string]string, len(values))
	for name, value := range values {
		out[strings.ReplaceAll(name, from, to)] = value
	}
	return out
}
