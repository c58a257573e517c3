package screen

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
)

// viewer assembles frames as terminal.js does.
type viewer struct {
	*Screen
	input   strings.Builder
	rows    []Line
	history []Line
}

func newViewer(rows, columns int) *viewer {
	v := &viewer{}
	v.Screen = New(rows, columns, &v.input)
	return v
}

func (v *viewer) write(t testing.TB, output string) *viewer {
	t.Helper()
	if _, err := io.WriteString(v.Screen, output); err != nil {
		t.Fatalf("write %q: %v", output, err)
	}
	frame, err := v.Frame()
	if err != nil {
		t.Fatal(err)
	}
	v.rows = append(v.rows, make([]Line, frame.Rows)...)[:frame.Rows]
	for y, line := range frame.Lines {
		v.rows[y] = line
	}
	v.history = append(v.history, frame.History...)
	return v
}

// text joins lines with "|", and shows the cursor as "_".
func text(lines []Line) string {
	texts := make([]string, len(lines))
	for i, line := range lines {
		for _, span := range line {
			if texts[i] += span.Text; span.Cursor {
				texts[i] = strings.TrimSuffix(texts[i], span.Text) + "_"
			}
		}
	}
	return strings.Join(texts, "|")
}

func (v *viewer) want(t *testing.T, history, rows string) {
	t.Helper()
	if gotHistory, gotRows := text(v.history), text(v.rows); gotHistory != history || gotRows != rows {
		t.Errorf("history and rows = %q and %q, want %q and %q", gotHistory, gotRows, history, rows)
	}
}

func TestWriteEmulatesOutput(t *testing.T) {
	for name, c := range map[string]struct{ output, history, rows, response string }{
		"markup":                    {output: "<b>&lt", rows: "<b>&l_||"},
		"scrolling":                 {output: "1\r\n2\r\n3\r\n4\r\n5\r\n6\r\n", history: "1|2|3|4", rows: "5|6|_"},
		"scrolling and wrapping":    {output: "1\r\n2\r\n3\r\n4444444\r\n5\r\n", history: "1|2|3|444444", rows: "4|5|_"},
		"margins":                   {output: "a\r\nb\r\nc\x1b[1;2r\x1b[2H\r\nd", history: "a", rows: "b|d_|c"},
		"margin below the screen":   {output: "a\x1b[1;29r\x1bM", rows: "_|a|"},
		"margin beside the screen":  {output: "\x1b[?69h\x1b[1;31s\x1b[Ha\r\x1bM", rows: "_|a|"},
		"huge counts":               {output: "abc\x1b[888888889D\x1b[888888889X\x1b[888888889I\x1b[888888889Z", rows: "_||"},
		"a count of zero":           {output: "\x1b[0C", rows: " _||"},
		"saved cursor":              {output: "a\x1b[s\r\nb\x1b[u", rows: "a_|b|"},
		"alternate screen":          {output: "$ \x1b[?1049h1\n\n\n\n2\x1b[?1049l", rows: "$ _||"},
		"insert mode":               {output: "bcd\r\x1b[4ha\x1b[4l\r\n", rows: "abcd|_|"},
		"line drawing":              {output: "\x1b(0lq\x1b(Bq", rows: "┌─q_||"},
		"wide characters":           {output: "日本語のa文字列", rows: "日本語|のa文|字列_"},
		"combining characters":      {output: "e" + strings.Repeat("\u0301", 50), rows: "e\u0301\u0301\u0301\u0301_||"},
		"title, link and clipboard": {output: "\x1b]0;t\a\x1b]8;;https://a.test\ax\x1b]8;;\a\x1b]52;c;?\a", rows: "x_||"},
		"hidden cursor":             {output: "a\x1b[?25l", rows: "a||"},
		"reset":                     {output: "a\x1b[?1049h\x1b[?25l\x1bc\x1b[?1049l", rows: "_||"},
		"cursor position":           {output: "\x1b[999;999H\x1b[6n", rows: "||     _", response: "\x1b[3;6R"},
	} {
		t.Run(name, func(t *testing.T) {
			v := newViewer(3, 6).write(t, c.output)
			v.want(t, c.history, c.rows)
			if got := v.input.String(); got != c.response {
				t.Errorf("response = %q, want %q", got, c.response)
			}
		})
	}
}

func TestFrameHasStylesAndOnlyChangedRows(t *testing.T) {
	v := newViewer(3, 20).write(t, "\x1b[1;31ma\x1b[0;38;5;196;48;2;1;2;3mb\x1b[;7mc\x1b[m\x1b[4:3md\x1b[>4;2m\x1b[m\r\n")
	want := Line{
		{"a", Style{Bold: true, Color: "var(--ansi-1)"}}, {"b", Style{Color: "#ff0000", Background: "#010203"}},
		{"c", Style{Color: "var(--screen)", Background: "var(--screen-text)"}}, {"d", Style{Underline: true}},
	}
	if !slices.Equal(v.rows[0], want) {
		t.Errorf("row = %+v, want %+v", v.rows[0], want)
	}
	io.WriteString(v.Screen, "x")
	if frame, _ := v.Frame(); len(frame.Lines) != 1 || frame.Lines[1] == nil {
		t.Errorf("changed rows = %+v, want only row 1", frame.Lines)
	}
}

func TestResizeKeepsTheCursorsLine(t *testing.T) {
	v := newViewer(4, 6).write(t, "1\r\n2\r\n3\r\n$ ")
	v.Resize(3, 6)
	v.write(t, "").want(t, "1", "2|3|$ _")
	v.write(t, "\x1b[?1049h").Resize(2, 4)
	v.write(t, "\x1b[?1049l").want(t, "1|2", "3|$ _")
	v.Resize(1<<30, -1)
	if rows, columns := v.Size(); rows != maxRows || columns != minSize {
		t.Errorf("size = %d by %d, want %d by %d", rows, columns, maxRows, minSize)
	}
}

func TestHistoryRetainsTheNewestLines(t *testing.T) {
	var output strings.Builder
	for i := range 3 * MaxHistory {
		fmt.Fprintf(&output, "%d\r\n", i)
	}
	v := newViewer(2, 6).write(t, output.String())
	if got := text(v.history); len(v.history) != MaxHistory || !strings.HasSuffix(got, "|2997|2998") {
		t.Errorf("history has %d lines and ends with %q, want %d up to 2998", len(v.history), got[len(got)-20:], MaxHistory)
	}
}

func TestPressSendsXtermSequences(t *testing.T) {
	for _, c := range []struct {
		output string
		key    Key
		want   string
	}{
		{"", Key{Name: "Enter"}, "\r"},
		{"", Key{Name: "c", Ctrl: true}, "\x03"},
		{"", Key{Name: " ", Ctrl: true}, "\x00"},
		{"", Key{Name: "é", Ctrl: true}, "é"},
		{"", Key{Name: "b", Alt: true}, "\x1bb"},
		{"", Key{Name: "ArrowUp"}, "\x1b[A"},
		{"\x1b[?1h", Key{Name: "ArrowUp"}, "\x1bOA"},
		{"\x1b[?1h", Key{Name: "ArrowLeft", Ctrl: true}, "\x1b[1;5D"},
		{"", Key{Name: "F1"}, "\x1bOP"},
		{"", Key{Name: "Delete"}, "\x1b[3~"},
		{"", Key{Name: "F5", Shift: true}, "\x1b[15;2~"},
		{"", Key{Name: "CapsLock", Alt: true}, ""},
		{"", Key{}, ""},
	} {
		v := newViewer(2, 2).write(t, c.output)
		if err := v.Press(c.key); err != nil || v.input.String() != c.want {
			t.Errorf("Press(%+v) after %q sent %q, %v; want %q", c.key, c.output, &v.input, err, c.want)
		}
	}
}

func TestPastedTextCannotEndItsBracket(t *testing.T) {
	v := newViewer(2, 2).write(t, "\x1b[?2004h")
	const want = "\x1b[200~a\r\tb[201~\r\x1b[201~"
	if err := v.Paste("a\r\n\tb\x1b[201~\x03\n"); err != nil || v.input.String() != want {
		t.Errorf("Paste sent %q, %v; want %q", &v.input, err, want)
	}
}

func TestEmulatorPanicBecomesAnError(t *testing.T) {
	s := New(2, 2, io.Discard)
	first := s.update(func() { panic("index out of range") })
	if _, next := s.Write([]byte("a")); first == nil || next == nil {
		t.Errorf("errors = %v and %v, want two", first, next)
	}
}

func TestCloseEndsWrites(t *testing.T) {
	s := New(2, 2, io.Discard)
	s.Close()
	if n, err := s.Write([]byte("a")); n > 0 || err == nil {
		t.Errorf("Write = %d, %v; want an error", n, err)
	}
}

func TestColourfulHistoryIsBounded(t *testing.T) {
	v := newViewer(2, 40).write(t, strings.Repeat("\x1b[31ma\x1b[32mb", 20*600))
	if want := maxHistorySpans / 40; len(v.history) != want {
		t.Errorf("history has %d lines, want %d", len(v.history), want)
	}
}

// FuzzWrite checks that no output, before or after a resize, makes the emulator panic or a cell grow without bound.
func FuzzWrite(f *testing.F) {
	f.Add("a\x1b[2;9r\x1b[9H\x1b7\x1b[?1049h日本\x1b[4h", "\x1b8\x1b[3L\x1b[2@\x1b[P\x1bM\x1b[?1049l\x1b[9b", uint8(3), uint8(3))
	f.Add("\x1b[38:2::1:2:3;48;5m\x1b[?6h\x1b[?7l\t\x1bH", "\x1b[3g\x1b[Z\x1b[1J\x1b[2S\x1b[Te\u0301\u200d\U0001f468\ufe0f\n", uint8(20), uint8(7))
	f.Fuzz(func(t *testing.T, before, after string, rows, columns uint8) {
		v := newViewer(10, 10)
		turns.worked = -time.Hour // no pauses
		v.write(t, before)
		if err := v.Resize(int(rows%32), int(columns%32)); err != nil {
			t.Fatal(err)
		}
		v.write(t, after)
		_, width := v.Size()
		for _, line := range v.rows {
			if size := len(text([]Line{line})); size > width*2*turnBytes {
				t.Errorf("a row of %d cells has %d bytes", width, size)
			}
		}
	})
}

// BenchmarkWrite includes the pauses, so it shows how fast a program can write.
func BenchmarkWrite(b *testing.B) {
	for _, length := range []int{1, 80} {
		b.Run(fmt.Sprint("line=", length), func(b *testing.B) {
			s, output := New(40, 140, io.Discard), []byte(strings.Repeat(strings.Repeat("y", length)+"\r\n", 1000))
			b.SetBytes(int64(len(output)))
			for b.Loop() {
				s.Write(output)
			}
		})
	}
}
