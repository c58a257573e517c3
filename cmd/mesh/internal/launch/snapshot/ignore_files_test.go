package snapshot

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestListRefusesAnIgnoreFileThatHasNoEffect(t *testing.T) {
	t.Parallel()
	const unreadable = "ignore has UTF-16 text or CR line ends"
	for name, c := range map[string]struct{ file, text, want string }{
		"UTF-16":           {".gitignore", "\xff\xfek\x00e\x00y\x00", unreadable},
		"appended UTF-16":  {".dockerignore", "log\nk\x00e\x00y\x00", unreadable},
		"CR line ends":     {".gitignore", "log\rkey\r", unreadable},
		"saved by Notepad": {".gitignore.txt", "key", "run: mv .gitignore.txt .gitignore"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			listAfter(t, dir, plainModule+"put key secret")
			check(t, os.WriteFile(filepath.Join(dir, c.file), []byte(c.text), 0o600))
			_, err := List(t.Context(), dir, "")
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("error = %v, want %q", err, c.want)
			}
		})
	}
}

func TestListAcceptsAnyGitignoreIfAllFilesAreTracked(t *testing.T) {
	t.Parallel()
	s := listAfter(t, t.TempDir(), plainModule+`put .gitignore 'log\rkey\r'; commit`)
	if got, want := strings.Join(s.namesIn("."), " "), ".gitignore module.json"; got != want {
		t.Errorf("files = %s, want %s", got, want)
	}
}
