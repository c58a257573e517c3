package logarchive

import (
	"bytes"
	"encoding/binary"
	"iter"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mesh-control/mesh/internal/termtext"
)

// maxLiterals limits how many literal strings a search looks for, because each takes one pass over the text.
const maxLiterals = 32

// Pattern is a regular expression for lines. Package regexp is many times slower than grep, so a Pattern first looks for
// literal text that every match must contain, and then runs an automaton. A nil Pattern matches every line.
// It ignores a line's colour codes, and is not safe for concurrent use.
type Pattern struct {
	expression *regexp.Regexp
	literals   []literal // every matching line contains one of them; nil if none are known
	automaton  *automaton
	starts     []int  // a reused buffer
	folded     []byte // a reused buffer
	stripped   []byte // a reused buffer
}

type literal struct {
	text []byte
	fold bool // text has passed through foldCase
	// follower holds the ranges of the character class that must come next, or nil. In "status=[45]", it rejects most lines.
	follower []rune
}

func (l *literal) starts(text []byte) bool {
	if !bytes.HasPrefix(text, l.text) {
		return false
	}
	next, _ := utf8.DecodeRune(text[len(l.text):])
	for i := 0; i < len(l.follower); i += 2 {
		if l.follower[i] <= next && next <= l.follower[i+1] {
			return true
		}
	}
	return l.follower == nil
}

// Compile returns nil for an empty expression.
func Compile(expression string) (*Pattern, error) {
	if expression == "" {
		return nil, nil
	}
	tree, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil, err
	}
	compiled, err := regexp.Compile(expression)
	if err != nil {
		return nil, err
	}
	literals := requiredLiterals(tree)
	if literals != nil { // a colour code can split any of them
		literals = append(literals, literal{text: []byte{termtext.Escape}})
	}
	dfa, err := newAutomaton(tree)
	return &Pattern{expression: compiled, automaton: dfa, literals: literals}, err
}

// Matches reports whether the expression matches a part of line.
func (p *Pattern) Matches(line string) bool {
	return p == nil || p.expression.MatchString(termtext.Strip(line))
}

// mayMatch is a fast check that is true for every line that matches.
func (p *Pattern) mayMatch(line []byte) bool {
	if p == nil {
		return true
	}
	if bytes.IndexByte(line, termtext.Escape) >= 0 {
		p.stripped = termtext.AppendStripped(p.stripped[:0], line)
		line = p.stripped
	}
	return p.automaton.mayMatch(line)
}

func requiredLiterals(node *syntax.Regexp) (required []literal) {
	switch node.Op {
	case syntax.OpLiteral:
		return literalOf(node)
	case syntax.OpCapture, syntax.OpPlus:
		return requiredLiterals(node.Sub[0])
	case syntax.OpConcat:
		for i, part := range node.Sub {
			found := requiredLiterals(part)
			if part.Op == syntax.OpLiteral && part.Flags&syntax.FoldCase == 0 && i+1 < len(node.Sub) && node.Sub[i+1].Op == syntax.OpCharClass {
				found[0].follower = node.Sub[i+1].Rune
			}
			if shortestLength(found) > shortestLength(required) {
				required = found
			}
		}
	case syntax.OpAlternate:
		for _, branch := range node.Sub {
			found := requiredLiterals(branch)
			if required = append(required, found...); found == nil || len(required) > maxLiterals {
				return nil
			}
		}
	}
	return required
}

// literalOf returns a literal's text, or its longest run of ASCII if it ignores case. As in grep's C locale, k and s then do
// not find the Kelvin sign and the long s.
func literalOf(node *syntax.Regexp) []literal {
	if node.Flags&syntax.FoldCase == 0 {
		return []literal{{text: []byte(string(node.Rune))}}
	}
	runs := strings.FieldsFunc(string(node.Rune), func(r rune) bool { return r >= utf8.RuneSelf })
	if len(runs) == 0 {
		return nil
	}
	longest := slices.MaxFunc(runs, func(a, b string) int { return len(a) - len(b) })
	return []literal{{text: foldCase(nil, []byte(longest)), fold: true}}
}

func shortestLength(literals []literal) int {
	if len(literals) == 0 {
		return 0
	}
	return len(slices.MinFunc(literals, func(a, b literal) int { return len(a.text) - len(b.text) }).text)
}

// foldCase copies text into buffer with ASCII's lower-case bit set in every byte. That also conflates some punctuation, which
// only adds candidates.
func foldCase(buffer, text []byte) []byte {
	buffer = slices.Grow(buffer[:0], len(text))[:len(text)]
	i := 0
	for ; i+8 <= len(text); i += 8 {
		binary.LittleEndian.PutUint64(buffer[i:i+8], binary.LittleEndian.Uint64(text[i:i+8])|0x2020202020202020)
	}
	for ; i < len(text); i++ {
		buffer[i] = text[i] | 0x20
	}
	return buffer
}

// candidates yields the lines of data that may match, without their newlines.
func (p *Pattern) candidates(data []byte) iter.Seq[[]byte] {
	if len(data) > 0 && (p == nil || p.literals == nil) {
		return bytes.SplitSeq(bytes.TrimSuffix(data, []byte("\n")), []byte("\n"))
	}
	return func(yield func([]byte) bool) {
		if len(data) == 0 {
			return
		}
		for _, start := range p.candidateStarts(data) {
			if line, _, _ := bytes.Cut(data[start:], []byte("\n")); !yield(line) {
				return
			}
		}
	}
}

// candidateStarts returns the sorted offsets of the lines that contain a literal, in a buffer that the next call reuses.
func (p *Pattern) candidateStarts(data []byte) []int {
	starts := p.starts[:0]
	if slices.ContainsFunc(p.literals, func(l literal) bool { return l.fold }) {
		p.folded = foldCase(p.folded, data)
	}
	for _, l := range p.literals {
		text := data
		if l.fold {
			text = p.folded
		}
		rare := rarestByte(l.text, text[:min(len(text), 4096)])
		for from := 0; from+rare < len(text); from++ {
			skipped := bytes.IndexByte(text[from+rare:], l.text[rare])
			if skipped < 0 {
				break
			}
			if from += skipped; text[from] == l.text[0] && l.starts(text[from:]) {
				rest, _, _ := bytes.Cut(data[from:], []byte("\n"))
				starts = append(starts, bytes.LastIndexByte(data[:from], '\n')+1)
				from += len(rest)
			}
		}
	}
	slices.Sort(starts)
	p.starts = slices.Compact(starts)
	return p.starts
}

// rarestByte returns the index of the byte of text that is least frequent in sample. A search for that byte stops least often.
func rarestByte(text, sample []byte) (rarest int) {
	var counts [256]int
	for _, b := range sample {
		counts[b]++
	}
	for i, b := range text {
		if counts[b] < counts[text[rarest]] {
			rarest = i
		}
	}
	return rarest
}
