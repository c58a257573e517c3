package layer

import (
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// restartWindow is how long after a restart an entrypoint may write its files again.
const restartWindow = time.Minute

// Startup describes the files that a container had before it served.
type Startup struct {
	Ready time.Time        `json:"ready"` // when it first passed its health check
	Sizes map[string]int64 `json:"sizes"` // of the files that it had written by then

	// Inherited lists the paths with undecided data that the host copied into the container.
	Inherited []string `json:"inherited,omitempty"`
	// Covering is [Overlap.Covering] for those paths.
	Covering map[string]bool `json:"covering,omitempty"`
	// Sources maps the volumes from which it inherited to the IDs of the containers that had filled them.
	Sources map[string]string `json:"sources,omitempty"`
}

// MarkInherited dates the inherited copies of the image's files to the container's start. With their original times, they
// would look like files that have only got another owner.
func (s Startup) MarkInherited(l engine.Layer) {
	for i, c := range l.Changes {
		if _, covers := s.Covering[c.Path]; covers && !isWritten(c, l) {
			l.Changes[i].Modified = l.Created.Add(time.Nanosecond)
		}
	}
}

// Learn records the files from before s.Ready.
func (s *Startup) Learn(l engine.Layer) {
	s.Sizes = map[string]int64{}
	for _, c := range l.Changes {
		if c.Mode.IsRegular() && isWritten(c, l) && !c.Modified.After(s.Ready) {
			s.Sizes[c.Path] = c.Size
		}
	}
}

// explains reports whether the first start, or the last one, has written the file.
func (s Startup) explains(c engine.Change, started time.Time) bool {
	size, known := s.Sizes[c.Path]
	if !c.Modified.After(s.Ready) {
		return known || s.Sizes == nil // an upload can have an old time
	}
	duringRestart := started.After(s.Ready) && c.Modified.Sub(started) > -time.Second && c.Modified.Sub(started) < restartWindow
	return duringRestart && known && size == c.Size && !hasDatabaseName(c.Path) // a database changes without growing
}

// isWritten is false for a file of the image that has only got another owner or mode.
func isWritten(c engine.Change, l engine.Layer) bool { return c.Added || c.Modified.After(l.Created) }
