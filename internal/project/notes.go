package project

import (
	"fmt"
	"path"

	"github.com/mesh-control/mesh/internal/project/composefile"
)

// addDecision adds a note that the operator may have to act on.
func (p *proposal) addDecision(format string, args ...any) {
	note := fmt.Sprintf(format, args...)
	p.Notes, p.Decisions = append(p.Notes, note), append(p.Decisions, note)
}

// addComposeNotes adds a minor note only once if it applies to the same key in several places.
func (p *proposal) addComposeNotes(notes []composefile.Note) {
	kind := func(note composefile.Note) [2]string { return [2]string{path.Ext(note.Where), note.Message} }
	counts := map[[2]string]int{}
	for _, note := range notes {
		counts[kind(note)]++
	}
	for _, note := range notes {
		switch count := counts[kind(note)]; {
		case note.Decision:
			p.addDecision("%s: %s", note.Where, note.Message)
		case count == 1:
			p.Notes = append(p.Notes, note.Where+": "+note.Message)
		case count > 1:
			p.Notes = append(p.Notes, fmt.Sprintf("%s, and %d more: %s", note.Where, count-1, note.Message))
		}
		delete(counts, kind(note))
	}
}
