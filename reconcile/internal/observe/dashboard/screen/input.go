package screen

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/charmbracelet/x/ansi"
)

// Key is a key press, with the fields of a browser's KeyboardEvent.
type Key struct {
	Name  string `json:"key"` // a character, or a name such as ArrowUp
	Shift bool   `json:"shiftKey"`
	Alt   bool   `json:"altKey"`
	Ctrl  bool   `json:"ctrlKey"`
}

// What xterm sends for each key. The emulator's own table lacks the combinations with modifiers, such as Ctrl-Left.
var (
	characterKeys = map[string]string{"Enter": "\r", "Tab": "\t", "Backspace": "\x7f", "Escape": "\x1b"}
	letterKeys    = map[string]byte{
		"ArrowUp": 'A', "ArrowDown": 'B', "ArrowRight": 'C', "ArrowLeft": 'D', "End": 'F', "Home": 'H', "F1": 'P', "F2": 'Q', "F3": 'R', "F4": 'S',
	}
	numberKeys = map[string]int{
		"Insert": 2, "Delete": 3, "PageUp": 5, "PageDown": 6, "F5": 15, "F6": 17, "F7": 18, "F8": 19, "F9": 20, "F10": 21, "F11": 23, "F12": 24,
	}
)

// Press sends a key to the program. It ignores keys that terminals do not have.
func (s *Screen) Press(key Key) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := io.WriteString(s.input, key.sequence(s.applicationKeys))
	return err
}

func (k Key) sequence(applicationKeys bool) string {
	modifiers := 1
	for bit, held := range []bool{k.Shift, k.Alt, k.Ctrl} {
		if held {
			modifiers += 1 << bit
		}
	}
	switch letter, number := letterKeys[k.Name], numberKeys[k.Name]; {
	case letter != 0 && modifiers > 1:
		return fmt.Sprintf("\x1b[1;%d%c", modifiers, letter)
	case letter >= 'P', letter != 0 && applicationKeys:
		return "\x1bO" + string(letter)
	case letter != 0:
		return "\x1b[" + string(letter)
	case number != 0 && modifiers > 1:
		return fmt.Sprintf("\x1b[%d;%d~", number, modifiers)
	case number != 0:
		return fmt.Sprintf("\x1b[%d~", number)
	}
	text := characterKeys[k.Name]
	if utf8.RuneCountInString(k.Name) == 1 {
		text = k.Name
		if c := text[0]; k.Ctrl && (c == ' ' || ('@' <= c && c <= '~')) {
			text = string(c & 0x1f)
		}
	}
	if k.Alt && text != "" {
		return "\x1b" + text
	}
	return text
}

// Type sends text to the program as if it were typed.
func (s *Screen) Type(text string) error {
	_, err := io.WriteString(s.input, plainText(text))
	return err
}

// Paste sends text to the program, and marks it as pasted if the program has asked for that.
func (s *Screen) Paste(text string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if text = plainText(text); s.bracketedPaste {
		text = ansi.BracketedPasteStart + text + ansi.BracketedPasteEnd
	}
	_, err := io.WriteString(s.input, text)
	return err
}

// plainText turns line breaks into the Enter key, and drops other control characters, with which text could end its
// own paste and run commands.
func plainText(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n', r == '\r':
			return '\r'
		case r != '\t' && unicode.IsControl(r):
			return -1
		}
		return r
	}, strings.ReplaceAll(text, "\r\n", "\n"))
}
