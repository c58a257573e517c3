package screen

import (
	"fmt"
	"image/color"
	"slices"
	"strings"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

// Frame holds the changes to a screen since the previous frame.
type Frame struct {
	Rows    int          `json:"rows"`
	Columns int          `json:"columns"`
	Lines   map[int]Line `json:"lines,omitempty"`   // the rows that have changed, from 0
	History []Line       `json:"history,omitempty"` // the lines that have scrolled off, oldest first
}

// Line is a row of text without its trailing blanks.
type Line []Span

// Span is text in one style.
type Span struct {
	Text string `json:"text"`
	Style
}

// Style is the appearance of text. The colours are CSS values; terminal.css defines the variables.
type Style struct {
	Color      string `json:"color,omitempty"`
	Background string `json:"background,omitempty"`
	Bold       bool   `json:"bold,omitempty"`
	Faint      bool   `json:"faint,omitempty"`
	Italic     bool   `json:"italic,omitempty"`
	Underline  bool   `json:"underline,omitempty"`
	Wide       bool   `json:"wide,omitempty"`   // the text is one character that takes two columns
	Cursor     bool   `json:"cursor,omitempty"` // the text is the character under the cursor
}

// Frame returns what has changed since its last call.
func (s *Screen) Frame() (frame Frame, err error) {
	err = s.update(func() { frame = s.takeFrame() })
	return frame, err
}

func (s *Screen) takeFrame() Frame {
	frame := Frame{Rows: s.emulator.Height(), Columns: s.emulator.Width(), Lines: map[int]Line{}, History: s.history}
	lines, cursor := make([]Line, frame.Rows), s.emulator.CursorPosition()
	for y := range lines {
		column := noCursor
		if y == cursor.Y && !s.emulator.CursorHidden() {
			column = cursor.X
		}
		if lines[y] = newLine(s.row(y), column); y >= len(s.shown) || !slices.Equal(lines[y], s.shown[y]) {
			frame.Lines[y] = lines[y]
		}
	}
	s.shown, s.history, s.spans = lines, nil, 0
	return frame
}

const noCursor = -1

func newLine(cells uv.Line, cursor int) Line {
	for len(cells) > cursor+1 && cells[len(cells)-1] == uv.EmptyCell {
		cells = cells[:len(cells)-1]
	}
	line := Line{}
	var text strings.Builder
	var current Style
	endSpan := func() {
		if text.Len() > 0 {
			line = append(line, Span{text.String(), current})
			text.Reset()
		}
	}
	for x := 0; x < len(cells); {
		cell, width := cells[x], max(cells[x].Width, 1)
		style := newStyle(cell.Style)
		style.Wide, style.Cursor = width > 1, x <= cursor && cursor < x+width
		if style != current || style.Wide {
			endSpan()
			current = style
		}
		if cell.Width == 0 || cell.Style.Attrs&uv.AttrConceal != 0 {
			cell.Content = " "
		}
		text.WriteString(cell.Content)
		x += width
	}
	endSpan()
	return line
}

func newStyle(from uv.Style) Style {
	style := Style{
		Color: cssColor(from.Fg, ""), Background: cssColor(from.Bg, ""), Underline: from.Underline != uv.UnderlineNone,
		Bold: from.Attrs&uv.AttrBold != 0, Faint: from.Attrs&uv.AttrFaint != 0, Italic: from.Attrs&uv.AttrItalic != 0,
	}
	if from.Attrs&uv.AttrReverse != 0 {
		style.Color, style.Background = cssColor(from.Bg, "var(--screen)"), cssColor(from.Fg, "var(--screen-text)")
	}
	return style
}

// cssColor leaves the first 16 colours to the style sheet, whose palette is readable on its background.
func cssColor(c color.Color, fallback string) string {
	switch c := c.(type) {
	case nil:
		return fallback
	case ansi.BasicColor:
		return fmt.Sprintf("var(--ansi-%d)", c)
	case ansi.IndexedColor:
		if c < 16 {
			return fmt.Sprintf("var(--ansi-%d)", c)
		}
	}
	r, g, b, _ := c.RGBA()
	return fmt.Sprintf("#%02x%02x%02x", byte(r>>8), byte(g>>8), byte(b>>8))
}
