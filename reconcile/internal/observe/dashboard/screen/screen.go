package screen

import (
	"fmt"
	"io"
	"sync"
	"time"

	"charm.land/cvt"
	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/ansi/parser"
)

// Term is the value of TERM for programs that write to a [Screen].
const Term = "xterm-256color"

// The limits of a screen's size. A cell takes about 100 bytes, and is stored up to three times.
const (
	minSize    = 2
	maxRows    = 100
	maxColumns = 240
)

// MaxHistory is how many lines are retained after they have scrolled off the screen.
const MaxHistory = 1000

// maxHistorySpans bounds the history of one frame if every cell has its own colour.
const maxHistorySpans = 20 * MaxHistory

// Screen is a terminal. It is safe for concurrent use.
type Screen struct {
	input   io.Writer
	changed chan struct{}

	mu       sync.Mutex
	emulator *cvt.Emulator
	parser   *ansi.Parser
	err      error // the first failure, after which nothing is emulated
	state
	text    []byte     // parsed, but not yet passed to the emulator
	marks   int        // consecutive combining characters
	main    *savedGrid // the main screen, while the alternate one is shown
	history []Line     // scrolled off since the last frame
	spans   int        // in history
	shown   []Line     // the rows as of the last frame
}

// state holds what a reset clears, and the emulator does not track or does not reveal.
type state struct {
	applicationKeys, bracketedPaste, insert, noWrap bool

	hasMargins bool
	lineIsFull bool // a wide character has filled the cursor's line
}

type savedGrid struct {
	lines  []uv.Line
	cursor uv.Position
}

// New returns an empty screen. It writes keys, and responses to the program's queries, to input, which must not block.
func New(rows, columns int, input io.Writer) *Screen {
	rows, columns = limitSize(rows, columns)
	s := &Screen{input: input, changed: make(chan struct{}, 1), emulator: cvt.NewEmulator(columns, rows), parser: ansi.NewParser()}
	// The emulator would block on a response that nothing reads.
	_ = s.emulator.InputPipe().(io.Closer).Close()
	s.parser.SetDataSize(1) // strings, such as titles, are ignored
	s.parser.SetHandler(ansi.Handler{Print: s.handleRune, Execute: s.handleControl, HandleEsc: s.handleEscape, HandleCsi: s.handleCSI})
	s.notify()
	return s
}

func limitSize(rows, columns int) (int, int) {
	return min(max(rows, minSize), maxRows), min(max(columns, minSize), maxColumns)
}

// Changed receives a value when [Screen.Frame] may have something new.
func (s *Screen) Changed() <-chan struct{} { return s.changed }

func (s *Screen) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// Size returns the screen's size, which may be smaller than the one requested.
func (s *Screen) Size() (rows, columns int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.emulator.Height(), s.emulator.Width()
}

// A screen emulates this much output, or for about this long, before the other screens get their turn.
const (
	turnBytes    = 256
	turnDuration = 2 * time.Millisecond
)

// Write emulates a program's output.
func (s *Screen) Write(output []byte) (n int, err error) {
	for n < len(output) && err == nil {
		err = s.update(func() {
			for started, end := time.Now(), min(n+turnBytes, len(output)); n < end; {
				action := s.parser.Advance(output[n])
				if n++; action != parser.PrintAction && time.Since(started) > turnDuration {
					break
				}
			}
			s.flushText()
		})
		s.notify()
	}
	return n, err
}

// Close ends the emulation, including a [Screen.Write] that is in progress.
func (s *Screen) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = io.ErrClosedPipe
}

// Resize changes the screen's size. The cursor's line stays visible.
func (s *Screen) Resize(rows, columns int) error {
	rows, columns = limitSize(rows, columns)
	defer s.notify()
	return s.update(func() {
		if rows == s.emulator.Height() && columns == s.emulator.Width() {
			return
		}
		if cursor := s.emulator.CursorPosition(); cursor.Y >= rows {
			s.emulate(ansi.SetTopBottomMargins(0, 0) + ansi.ScrollUp(cursor.Y-rows+1) + ansi.CursorPosition(cursor.X+1, rows))
		}
		s.emulator.Resize(columns, rows)
		s.hasMargins, s.lineIsFull = false, false
	})
}

// turns lets one screen of the process work at a time, and pauses for as long as they have worked.
var turns struct {
	sync.Mutex
	worked time.Duration
}

// minPause avoids sleeps that are shorter than the timer's resolution.
const minPause = 5 * time.Millisecond

func (s *Screen) update(change func()) error {
	turns.Lock()
	defer turns.Unlock()
	if turns.worked >= minPause {
		time.Sleep(turns.worked)
		turns.worked = 0
	}
	started := time.Now()
	err := s.apply(change)
	turns.worked += time.Since(started)
	return err
}

// apply turns a panic of the emulator into an error, so that it ends one terminal and not the controller.
func (s *Screen) apply(change func()) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() {
		if cause := recover(); cause != nil {
			s.err = fmt.Errorf("terminal emulator failed: %v", cause)
		}
		err = s.err
	}()
	if s.err == nil {
		change()
	}
	return nil
}

// emulate passes trusted output to the emulator, and collects the lines that it scrolls off.
func (s *Screen) emulate(output string) {
	_, _ = s.emulator.WriteString(output) // fails only after Close
	if s.main == nil {
		for _, line := range s.emulator.Scrollback().Lines() {
			s.addHistory(line)
		}
	}
	s.emulator.ClearScrollback()
}

func (s *Screen) addHistory(cells uv.Line) {
	line := newLine(cells, noCursor)
	s.history, s.spans = append(s.history, line), s.spans+len(line)
	for len(s.history) > MaxHistory || s.spans > maxHistorySpans {
		s.spans -= len(s.history[0])
		s.history[0], s.history = nil, s.history[1:]
	}
}

func (s *Screen) row(y int) uv.Line {
	cells := make(uv.Line, s.emulator.Width())
	for x := range cells {
		cells[x] = *s.emulator.CellAt(x, y)
	}
	return cells
}

// useAlternateScreen switches between the main screen and that of full-screen programs.
func (s *Screen) useAlternateScreen(on bool) {
	switch {
	case on && s.main == nil:
		s.main = &savedGrid{cursor: s.emulator.CursorPosition()}
		for y := range s.emulator.Height() {
			s.main.lines = append(s.main.lines, s.row(y))
		}
		s.emulate(ansi.EraseEntireScreen)
	case !on && s.main != nil:
		s.emulate(ansi.ResetStyle + ansi.EraseEntireScreen)
		hidden := max(0, s.main.cursor.Y-s.emulator.Height()+1) // the window may have become lower
		for y, cells := range s.main.lines {
			if y < hidden {
				s.addHistory(cells)
				continue
			}
			for x := range cells {
				if cells[x].Width > 0 {
					s.emulator.SetCell(x, y-hidden, &cells[x])
				}
			}
		}
		s.emulate(ansi.CursorPosition(s.main.cursor.X+1, s.main.cursor.Y-hidden+1))
		s.main = nil
	}
}
