package logarchive

import (
	"fmt"
	"regexp/syntax"
	"slices"
	"unicode/utf8"
)

const (
	// maxStates bounds an automaton's table to 1 MiB.
	maxStates = 2048
	// These entries of the table are not states.
	unknownState  = 0
	possibleMatch = -1
)

// automaton is a lazily built DFA that rejects most lines that an expression cannot match, at one table lookup for each byte.
// It leaves the decision to package regexp at a byte outside ASCII or when its table is full, and takes \b and \B as true.
type automaton struct {
	program *syntax.Prog
	// A state is the offset of its row in next, which has an entry for each ASCII character. The newline ends the line.
	next    []int32
	threads [][]uint32 // by row, the instructions that wait for a character
	states  map[string]int32
	start   int32
}

func newAutomaton(tree *syntax.Regexp) (*automaton, error) {
	program, err := syntax.Compile(tree.Simplify())
	if err != nil {
		return nil, err
	}
	a := &automaton{program: program, next: make([]int32, utf8.RuneSelf), threads: make([][]uint32, 1), states: map[string]int32{}}
	a.start = a.stateOf(nil, true, false)
	return a, nil
}

func (a *automaton) mayMatch(line []byte) bool {
	state := a.start
	if state == possibleMatch || len(line) == 0 {
		return true
	}
	for _, b := range line {
		if b >= utf8.RuneSelf {
			return true
		}
		next := a.next[state+int32(b)]
		if next <= unknownState {
			if next = a.step(state, b); next == possibleMatch {
				return true
			}
		}
		state = next
	}
	return a.step(state, '\n') == possibleMatch
}

func (a *automaton) step(state int32, b byte) int32 {
	if known := a.next[state+int32(b)]; known != unknownState {
		return known
	}
	var advanced []uint32
	for _, pc := range a.threads[state/utf8.RuneSelf] {
		switch inst := &a.program.Inst[pc]; {
		case b == '\n':
			advanced = append(advanced, pc)
		case inst.Op != syntax.InstEmptyWidth && inst.MatchRune(rune(b)):
			advanced = append(advanced, inst.Out)
		}
	}
	next := a.stateOf(advanced, false, b == '\n')
	a.next[state+int32(b)] = next
	return next
}

// stateOf returns the state for the instructions that are reachable without a character from pending, or from the program's start.
func (a *automaton) stateOf(pending []uint32, atStart, atEnd bool) int32 {
	var threads []uint32
	seen := make([]bool, len(a.program.Inst))
	for pending = append(pending, uint32(a.program.Start)); len(pending) > 0; pending = pending[1:] {
		pc := pending[0]
		if seen[pc] {
			continue
		}
		seen[pc] = true
		switch inst := a.program.Inst[pc]; inst.Op {
		case syntax.InstMatch:
			return possibleMatch
		case syntax.InstFail:
		case syntax.InstAlt, syntax.InstAltMatch:
			pending = append(pending, inst.Out, inst.Arg)
		case syntax.InstCapture, syntax.InstNop:
			pending = append(pending, inst.Out)
		case syntax.InstEmptyWidth:
			if anchor := syntax.EmptyOp(inst.Arg); anchor&(syntax.EmptyEndLine|syntax.EmptyEndText) != 0 && !atEnd {
				threads = append(threads, pc)
			} else if anchor&(syntax.EmptyBeginLine|syntax.EmptyBeginText) == 0 || atStart {
				pending = append(pending, inst.Out)
			}
		default:
			threads = append(threads, pc)
		}
	}
	return a.intern(threads)
}

func (a *automaton) intern(threads []uint32) int32 {
	const maxThreads = 256 // bounds the memory of a state
	slices.Sort(threads)
	key := fmt.Sprint(threads)
	if a.states[key] == unknownState {
		if len(a.threads) == maxStates || len(threads) > maxThreads {
			return possibleMatch
		}
		a.states[key] = int32(len(a.next))
		a.next, a.threads = append(a.next, make([]int32, utf8.RuneSelf)...), append(a.threads, threads)
	}
	return a.states[key]
}
