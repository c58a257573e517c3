package releases

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/schema"
)

// lazyState is the part of a node's state that a target sends, or a step has replaced. Those make up most of a release, and a pass
// needs few of them. A [part.Large] release therefore stores each as a line of the column states, and decodes it on first use.
type lazyState struct {
	value *splice.State
	load  func() splice.State // computes value
	line  int                 // from 1; 0 if the state is stored in the progress itself
	err   error               // of decoding the line; it keeps the release from being saved
}

func stateOf(state splice.State) *lazyState { return &lazyState{value: &state} }

// get returns the zero state for nil.
func (l *lazyState) get() splice.State {
	if l == nil {
		return splice.State{}
	}
	if l.value == nil {
		l.value = new(l.load())
	}
	return *l.value
}

// MarshalJSON implements [json.Marshaler].
func (l *lazyState) MarshalJSON() ([]byte, error) {
	if l.line > 0 {
		return json.Marshal(l.line)
	}
	return schema.Encode(l.get())
}

// UnmarshalJSON implements [json.Unmarshaler].
func (l *lazyState) UnmarshalJSON(text []byte) error {
	if text[0] == '{' {
		return json.Unmarshal(text, &l.value)
	}
	return json.Unmarshal(text, &l.line)
}

// free drops the value of a state that can be decoded from its line again.
func (l *lazyState) free() {
	if l != nil && l.line > 0 {
		l.value = nil
	}
}

// states returns all states of the release, some of them twice.
func (r *release) states() (all []*lazyState) {
	for _, t := range r.Targets {
		all = append(all, t.State)
	}
	for _, s := range r.Plan {
		all = append(all, s.Before)
	}
	for _, s := range r.Inherited {
		all = append(all, s.Before)
	}
	return slices.DeleteFunc(all, func(l *lazyState) bool { return l == nil })
}

// attachStates has the states that are stored as lines decoded from r.lines when they are next used.
func (r *release) attachStates() {
	for _, l := range r.states() {
		if l.line == 0 {
			continue
		}
		l.free()
		l.load = func() (state splice.State) {
			l.err = json.Unmarshal(r.lines[l.line-1], &state)
			return state
		}
	}
}

// encodeStates gives a line to each state that needs one. It returns the text to add to the column states.
func (r *release) encodeStates() ([]byte, error) {
	stored := len(r.lines)
	for _, l := range r.states() {
		if l.err != nil {
			return nil, fmt.Errorf("decode line %d of the states of release %d: %w", l.line, r.ID, l.err)
		}
		if l.line > 0 || !r.Part.Large || r.Done() {
			continue
		}
		text, err := l.MarshalJSON()
		if err != nil {
			return nil, err
		}
		r.lines = append(r.lines, append(text, '\n'))
		l.line = len(r.lines)
	}
	if len(r.lines) == stored {
		return nil, nil
	}
	r.attachStates()
	return bytes.Join(r.lines[stored:], nil), nil
}
