package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestTransactionsMeasuresShapesWithoutKafka(t *testing.T) {
	var out strings.Builder
	args := strings.Fields("transactions -only batches,replay -alternations 1 -duration 200ms -classpath none.jar")
	if err := run(t.Context(), args, &out, t.Output()); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"batches", "replay"} {
		if !regexp.MustCompile(name + ` .*\d/s .*\d/s .*(met|MISSED)`).MatchString(out.String()) {
			t.Errorf("the table has no result for %s:\n%s", name, &out)
		}
	}
}
