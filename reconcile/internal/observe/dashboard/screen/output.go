package screen

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/charmbracelet/x/ansi"
)

// maxMarks limits the combining characters of one cell.
const maxMarks = 4

// restoreCursor also moves the cursor by no columns, which returns it to a screen that has become smaller.
const restoreCursor = ansi.RestoreCursor + "\x1b[0C"

func (s *Screen) handleRune(r rune) {
	width := 1
	if r >= utf8.RuneSelf {
		if r <= ansi.APC { // an encoded control character
			return
		}
		width = ansi.StringWidth(string(r))
	}
	if width == 0 {
		if s.marks++; s.marks <= maxMarks {
			s.text = utf8.AppendRune(s.text, r)
		}
		return
	}
	s.marks = 0
	if width > 1 || s.lineIsFull || s.insert {
		s.makeRoom(width)
	}
	s.text = utf8.AppendRune(s.text, r)
}

// makeRoom prepares the cursor's line for a character. The emulator has no insert mode, and loses wide characters at
// the end of a line.
func (s *Screen) makeRoom(width int) {
	s.flushText()
	free := s.emulator.Width() - s.emulator.CursorPosition().X
	if !s.noWrap && (s.lineIsFull || free < width) {
		s.emulate("\r\n")
		free = s.emulator.Width()
	}
	s.lineIsFull = width > 1 && free == width
	if s.insert && free > width {
		s.emulate(ansi.InsertCharacter(width))
	}
}

func (s *Screen) handleControl(b byte) {
	switch b {
	case ansi.BS, ansi.HT, ansi.LF, ansi.VT, ansi.FF, ansi.CR:
		s.text, s.lineIsFull = append(s.text, b), false
		if s.hasMargins || b == ansi.VT || b == ansi.FF { // these scroll line by line, which must count towards the turn
			s.flushText()
		}
	}
}

// flushText passes the pending text to the emulator. Each scroll copies the whole screen, so flushText scrolls once for
// as many lines as possible.
func (s *Screen) flushText() {
	for text := s.text; len(text) > 0; {
		end := bytes.IndexByte(text, '\n')
		if end < 0 || s.hasMargins {
			s.emulate(string(text))
			break
		}
		s.emulate(string(text[:end]))
		if last := s.emulator.Height() - 1; s.emulator.CursorPosition().Y == last {
			lines := min(bytes.Count(text, []byte{'\n'}), last)
			s.emulate(ansi.ScrollUp(lines) + ansi.CursorUp(lines))
		}
		s.emulate("\n")
		text = text[end+1:]
	}
	s.text = s.text[:0]
}

func (s *Screen) handleEscape(command ansi.Cmd) {
	s.flushText()
	s.lineIsFull = false
	switch int(command) {
	case '7', 'D', 'H', 'M': // save the cursor, index, set a tab stop, reverse index
		s.emulate("\x1b" + string(command.Final()))
	case '8':
		s.emulate(restoreCursor)
	case 'E':
		s.emulate("\r\n")
	case 'c':
		s.emulate(ansi.ResetInitialState)
		s.state, s.main = state{}, nil
	case ansi.Command(0, '(', '0'), ansi.Command(0, '(', 'B'): // line drawing on and off
		s.emulate("\x1b(" + string(command.Final()))
	}
}

func (s *Screen) handleCSI(command ansi.Cmd, params ansi.Params) {
	s.flushText()
	// count returns a parameter for which 0 means the default.
	count := func(i, fallback, limit int) int {
		if n, _, _ := params.Param(i, 0); n > 0 {
			return min(n, limit)
		}
		return fallback
	}
	if command != 'm' {
		s.lineIsFull = false
	}
	switch rows := s.emulator.Height(); int(command) {
	case 'm':
		s.emulate(styleSequence(params))
	case '@', 'A', 'B', 'C', 'D', 'E', 'F', 'G', 'I', 'L', 'M', 'P', 'S', 'T', 'X', 'Z', '`', 'a', 'b', 'd', 'e': // move, insert, delete, repeat
		s.emulate(fmt.Sprintf("\x1b[%d%c", count(0, 1, maxColumns), command.Final()))
	case 'H', 'f':
		s.emulate(ansi.CursorPosition(count(1, 1, maxColumns), count(0, 1, maxRows)))
	case 'J', 'K', 'g': // erase the screen, a line or tab stops
		if kind := count(0, 0, 4); command != 'J' || kind != 3 { // 3 erases only the history, but the emulator would clear the screen
			s.emulate(fmt.Sprintf("\x1b[%d%c", kind, command.Final()))
		}
	case 'r':
		if top, bottom := count(0, 1, rows), count(1, rows, rows); top < bottom {
			s.emulate(ansi.SetTopBottomMargins(top, bottom))
			s.hasMargins = top > 1 || bottom < rows
		}
	case 's':
		s.emulate(ansi.SaveCursor)
	case 'u':
		s.emulate(restoreCursor)
	case 'h', 'l', ansi.Command('?', 0, 'h'), ansi.Command('?', 0, 'l'):
		params.ForEach(0, func(_, number int, _ bool) {
			var mode ansi.Mode = ansi.DECMode(number)
			if command.Prefix() == 0 {
				mode = ansi.ANSIMode(number)
			}
			s.setMode(mode, command.Final() == 'h')
		})
	case 'c':
		s.respond(ansi.PrimaryDeviceAttributes(62, 22)) // a VT220 with colour
	case 'n':
		if cursor := s.emulator.CursorPosition(); count(0, 0, 7) == 6 {
			s.respond(ansi.CursorPositionReport(cursor.Y+1, cursor.X+1))
		}
	}
}

func styleSequence(params ansi.Params) string {
	var list strings.Builder
	params.ForEach(-1, func(_, n int, hasMore bool) {
		if n >= 0 {
			list.WriteString(strconv.Itoa(min(n, 255)))
		}
		if hasMore {
			list.WriteByte(':')
		} else {
			list.WriteByte(';')
		}
	})
	return "\x1b[" + strings.TrimSuffix(list.String(), ";") + "m"
}

// legacyAltScreen is the oldest of the three modes that select the alternate screen.
const legacyAltScreen = ansi.DECMode(47)

func (s *Screen) setMode(mode ansi.Mode, on bool) {
	switch mode {
	case ansi.ModeCursorKeys:
		s.applicationKeys = on
	case ansi.ModeBracketedPaste:
		s.bracketedPaste = on
	case ansi.ModeInsertReplace:
		s.insert = on
	case legacyAltScreen, ansi.ModeAltScreen, ansi.ModeAltScreenSaveCursor:
		s.useAlternateScreen(on)
	case ansi.ModeAutoWrap:
		s.noWrap = !on
		fallthrough
	case ansi.ModeOrigin, ansi.ModeTextCursorEnable:
		if on {
			s.emulate(ansi.SetMode(mode))
		} else {
			s.emulate(ansi.ResetMode(mode))
		}
	}
}

func (s *Screen) respond(response string) {
	if _, err := io.WriteString(s.input, response); err != nil {
		s.err = err
	}
}
