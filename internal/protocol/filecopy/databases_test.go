package filecopy

import (
	"bytes"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
)

// writerFunc lets a test act in the middle of a copy.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestCopyFailsIfADatabaseChangesMeanwhile(t *testing.T) {
	rows := strings.Repeat("x", 100<<10) // more than the sender buffers
	for name, c := range map[string]struct {
		source  tree
		changed string
		fails   bool
	}{
		"SQLite":               {tree{"app": sqlite + rows}, "app", true},
		"its journal":          {tree{"app": sqlite + rows, "app-wal": "1"}, "app-wal", true},
		"a file that was sent": {tree{"a.db": sqlite, "photo": rows}, "a.db", true},
		"a server's file":      {tree{"pg/PG_VERSION": "17", "pg/base/1": rows}, "pg/base/1", true},
		"a reader's file":      {tree{"app": sqlite + rows, "app-shm": "1"}, "app-shm", false},
		"another file":         {tree{"app": sqlite + rows, "log": "1"}, "log", false},
	} {
		t.Run(name, func(t *testing.T) {
			from := c.source.create(t)
			source, err := List(from, ".", "from")
			must(t, err)
			var stream bytes.Buffer
			sendErr := source.Send(writerFunc(func(p []byte) (int, error) {
				if stream.Len() == 0 {
					must(t, from.WriteFile(c.changed, []byte(c.source[c.changed]+"more"), 0o644))
				}
				return stream.Write(p)
			}), nil)
			_, receiveErr := Receive(&stream, Destination{Root: tree{}.create(t), Path: ".", Owner: files.KeepOwner})
			if (sendErr != nil) != c.fails || (receiveErr != nil) != c.fails {
				t.Errorf("errors of the sender and the receiver = %v and %v, want both: %t", sendErr, receiveErr, c.fails)
			}
		})
	}
}
