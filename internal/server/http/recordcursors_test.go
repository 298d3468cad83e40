package httpfront

import (
	"fmt"
	"slices"
	"testing"
)

func TestRecordCursorResumesAfterItsRecord(t *testing.T) {
	s := open(t)
	const path = "/v1/topics/log/records"
	s.must("POST", path, `{"value":"a"}`+"\n"+`{"value":"b"}`, "Content-Type", linesType)
	s.must("POST", path, `{"value":"c"}`+"\n"+`{"value":"d"}`, "Content-Type", linesType)
	all := []string{"a", "b", "c", "d"}

	lines := s.must("GET", path, "", "Accept", linesType+"; "+recordCursorsParameter).objects(t)
	for i := range all {
		rest, _ := s.must("GET", fmt.Sprint(path, "?from=", lines[i]["cursor"]), "").values(t)
		if !slices.Equal(rest, all[i+1:]) {
			t.Errorf("the cursor of record %d resumes with %v, want %v", i, rest, all[i+1:])
		}
	}
	if first := s.must("GET", path, "").objects(t)[0]; first["cursor"] != nil {
		t.Errorf("a record has a cursor that the request did not ask for: %v", first)
	}
}
