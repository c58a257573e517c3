package genesis_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
)

// checkRestoreOfOmittedModules replaces the mesh in dir from a backup like those of earlier releases. It lists the
// reconfigured controller and catalogue as applications, and has the images of only the catalogue.
func (s *shell) checkRestoreOfOmittedModules(dir, useMesh string) {
	s.t.Helper()
	s.run(useMesh + "mesh assign catalogue --node m1 --set poll=17s; mesh backup -o complete")
	s.omitControlPlane("complete", "incomplete")
	s.run("mesh-genesis uninstall --yes --dir " + dir)
	s.run("echo '// A later release.' >>" + filepath.Join(s.source, "cmd/mesh-controller/main.go"))
	output := s.run("mesh-genesis restore --file incomplete --key-file recovery.key --dir " + dir)
	output += s.run(useMesh + "mesh module show catalogue; mesh backup -o after")
	for _, want := range []string{"lacks the images of controller:", "ok    controller", "ok    catalogue", "17s on m1"} {
		if !strings.Contains(output, want) {
			s.t.Errorf("output does not contain %q:\n%s", want, output)
		}
	}
}

// omitControlPlane copies a backup with another summary.
func (s *shell) omitControlPlane(from, to string) {
	s.t.Helper()
	check := func(err error) {
		s.t.Helper()
		if err != nil {
			s.t.Fatal(err)
		}
	}
	keyText, err := os.ReadFile(filepath.Join(s.work, "recovery.key"))
	check(err)
	key, err := backupfile.ReadKey(bytes.NewReader(keyText))
	check(err)
	file, err := os.Open(filepath.Join(s.work, from))
	check(err)
	defer file.Close()
	r, err := backupfile.Open(file, key)
	check(err)
	defer r.Close()
	summary, err := r.ReadSummary()
	check(err)
	summary.Held = slices.DeleteFunc(summary.Held, func(m backupfile.Module) bool {
		switch m.Module {
		case "controller":
			m.Digest = "sha256:" + strings.Repeat("0", 64) // not among the artifacts
			summary.Rebuilt = append(summary.Rebuilt, m)
		case "catalogue":
			summary.Included = append(summary.Included, m)
		default:
			return false
		}
		return true
	})
	var copied bytes.Buffer
	w, err := backupfile.Create(&copied, key.Recipient(), summary.Made)
	check(err)
	check(w.AddJSON(backupfile.SummaryName, summary))
	for name, size, err := r.Next(); !errors.Is(err, io.EOF); name, size, err = r.Next() {
		check(err)
		check(w.Add(name, size, r))
	}
	check(w.Close())
	check(os.WriteFile(filepath.Join(s.work, to), copied.Bytes(), 0o600))
}
