package cli

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/status"
)

func TestReadTimeAcceptsCommonFormats(t *testing.T) {
	want := time.Date(2026, 12, 24, 7, 0, 0, 0, time.UTC)
	for text, local := range map[string]bool{
		"2026-12-24T07:00:00Z": false, "2026-12-24T08:00:00.000+01:00": false, "2026-12-24 08:00:00 +0100": false,
		"2026-12-24T08:00+01": false, "2026-12-24 07:00 UTC": false, "2026-12-24t07:00:00z": false,
		"2026-12-24 07:00:00": true, "2026-12-24T07:00": true, "2026/12/24 07:00:00.0": true, "2026-12-24 07:00:00,0": true,
		"2026-12-24 7:00 am": true, "2026.12.24 07:00": true,
		"1798095600": false, "1798095600.0": false, "1798095600000": false, "1798095600000000": false, "1798095600000000000": false,
	} {
		got, naive, err := readTime(text, "")
		if err != nil || !got.Equal(want) || naive != local {
			t.Errorf("%q: %s, %t, %v", text, got, naive, err)
		}
	}
	for _, text := range []string{
		"", "24.12.2026", "01/02/2026", "01/02/2026 07:00", "07:00", "2026-13-24", "2026-12-24 25:00", "17980956", "179809560000",
		"-1798095600", "+798095600", "yesterday", "2026-12-24T", "2026-12-24 07:00 CET",
	} {
		if got, _, err := readTime(text, ""); err == nil {
			t.Errorf("readTime(%q) = %s, want an error", text, got)
		}
	}
}

func TestAmbiguousDateRequiresDateOrder(t *testing.T) {
	for text, order := range map[string]jsonl.DateOrder{
		"24.12.2026": jsonl.DayFirst, "24/12/2026 00:00": jsonl.DayFirst, "24-12-2026": jsonl.DayFirst, "12/24/2026": jsonl.MonthFirst, "12/24/2026 12:00 AM": jsonl.MonthFirst,
	} {
		if got, _, err := readTime(text, order); err != nil || !got.Equal(time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC)) {
			t.Errorf("%s %s: %s, %v", text, order, got, err)
		}
		if _, _, err := readTime(text, ""); !errors.Is(err, errOrder) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestPositionMustBeTimeOrCursor(t *testing.T) {
	var stderr bytes.Buffer
	a := &app{stderr: &stderr}
	const cursor = "cgCK5icKvT9JyTUidN_O1DwBAgLIBAAqs3Vt"
	for text, want := range map[string]client.From{
		"start": client.FromStart(), "END": client.FromEnd(), cursor: client.FromCursor(cursor), " " + cursor + "\n": client.FromCursor(cursor),
		"2026-12-24": client.FromTime(time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC)),
	} {
		if got, err := a.parsePosition(text); err != nil || got.String() != want.String() {
			t.Errorf("%q: %s, %v", text, got, err)
		}
	}
	for _, text := range []string{"yesterday", "24.12.2026", "nonsense", "", "0"} {
		_, err := a.parsePosition(text)
		if status.CodeOf(err) != status.CursorInvalid || !strings.Contains(err.Error(), "neither a cursor nor a time") {
			t.Errorf("%q: %v", text, err)
		}
	}
	before := time.Now()
	ago, err := a.parsePosition("90m")
	at, _, e := readTime(ago.String(), "")
	if err != nil || e != nil || at.Before(before.Add(-90*time.Minute)) || at.After(time.Now().Add(-90*time.Minute)) {
		t.Errorf("90m ago is %s: %v, %v", ago, err, e)
	}
}
