package machines

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
)

func TestSandboxRunOmitsIgnoredFiles(t *testing.T) {
	t.Parallel()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	err = root.MkdirAll("src/app", 0o700)
	for name, text := range map[string]string{".gitignore": "key", "key": "the password", "src/.env": "the password", "src/app/main.c": "the source"} {
		err = errors.Join(err, root.WriteFile(name, []byte(text), 0o600))
	}
	source, listErr := listWorkingFiles(t.Context(), root, t.Output())
	if err := errors.Join(err, listErr); err != nil {
		t.Fatal(err)
	}
	var sent bytes.Buffer
	err = source.Send(&sent, nil)
	if source, password := strings.Contains(sent.String(), "the source"), strings.Contains(sent.String(), "the password"); !source || password {
		t.Errorf("sent the source: %v, and the password: %v, with the error %v; want only the source", source, password, err)
	}
}
