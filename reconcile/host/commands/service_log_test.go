package commands

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
)

// readText reads text as a service's log, in which "two\nlines" is a secret.
func readText(t *testing.T, text string, in command.LogsIn) command.Log {
	t.Helper()
	name := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	m := Machine{ServiceLog: func(string) string { return name }, Redact: func(_, text string) string { return strings.ReplaceAll(text, "two\nlines", "*") }}
	in.Resources = []string{"m/s"}
	log, err := m.readLog(t.Context(), "m/s", in)
	if err != nil {
		t.Fatal(err)
	}
	return log
}

func TestLeadingTime(t *testing.T) {
	t.Parallel()
	at := time.Date(2025, 2, 3, 4, 5, 6, 0, time.UTC)
	for line, want := range map[string]time.Time{
		"2025-02-03T04:05:06Z started":             at,
		"[2025-02-03T05:05:06.000+01:00] started":  at,
		"time=2025-02-03T04:05:06Z level=INFO":     at,
		`{"time":"2025-02-03T04:05:06Z","msg":""}`: at,
		"expires on 2025-02-03T04:05:06Z":          {},
		"2025-02-03T04:05:06 has no zone":          {},
		"2025-02-31T04:05:06Z does not exist":      {},
	} {
		if got := leadingTime(line); !got.Equal(want) {
			t.Errorf("leadingTime(%q) = %v, want %v", line, got, want)
		}
	}
}

func TestServiceLogSinceUsesTheLinesOwnTimes(t *testing.T) {
	t.Parallel()
	const recent = "2021-01-01T00:00:00Z new\n\tits trace\n"
	in := command.LogsIn{Since: time.Date(2020, 6, 1, 0, 0, 0, 0, time.UTC)}
	if log := readText(t, "banner\n2020-01-01T00:00:00Z old\n\tits trace\n"+recent, in); log.Text != recent || log.Note != "" {
		t.Errorf("log = %+v, want %q without a note", log, recent)
	}
	if log := readText(t, "undated\n", in); log.Text != "undated\n" || log.Note == "" {
		t.Errorf("log = %+v, want the undated line and a note", log)
	}
}

func TestFollowedServiceLinesHaveATime(t *testing.T) {
	t.Parallel()
	log := readText(t, "old\nnew\npartial", command.LogsIn{Cursors: command.Cursors{"m/s": "4"}})
	if log.Text != "new\n" || log.Cursor != "8" || len(log.LineTimes()) != 1 || log.LineTimes()[0] == 0 {
		t.Errorf("log = %+v, want the new line with a time, and cursor 8", log)
	}
}

func TestTimesStayAlignedWhenASecretSpansLines(t *testing.T) {
	t.Parallel()
	log := readText(t, "2020-01-01T00:00:01Z a\n2020-01-01T00:00:02Z two\nlines\n2020-01-01T00:00:03Z b\n", command.LogsIn{})
	second := func(n int) int64 { return time.Date(2020, 1, 1, 0, 0, n, 0, time.UTC).UnixNano() }
	if want := []int64{second(1), second(2), second(3)}; !slices.Equal(log.LineTimes(), want) {
		t.Errorf("times of %q = %v, want %v", log.Text, log.LineTimes(), want)
	}
}

func TestEmptyLinesDoNotInflateTheResponse(t *testing.T) {
	t.Parallel()
	log := readText(t, strings.Repeat("\n", 100_000), command.LogsIn{})
	if most := command.MaxOutput / minLineCost; len(log.LineTimes()) != most || !log.Cut {
		t.Errorf("got %d times with cut = %v, want %d and true", len(log.LineTimes()), log.Cut, most)
	}
}

func FuzzServiceLog(f *testing.F) {
	f.Add("time=2025-02-03T04:05:06.7+01:00 a\ntwo\nlines\n\xff\n", 2)
	f.Fuzz(func(t *testing.T, text string, tail int) {
		log := readText(t, text, command.LogsIn{Tail: tail, Since: time.Unix(1e9, 0)})
		if lines := strings.Count(log.Text, "\n"); len(log.LineTimes()) != lines || strings.Contains(log.Text, "two\nlines") {
			t.Errorf("log = %+v, want no secret and %d times", log, lines)
		}
	})
}
