// Package upload defines snapshots: source that an operator uploads as a gzipped tar archive instead of pushing it with git.
//
// The archive is stored in the database, so the mesh's backup has it and every catalogue can serve it. A catalogue turns it
// into a commit without parents when a client first asks. The commit depends only on the stored row, so it is the same
// on each catalogue and after a restore.
package upload

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// The limits of a snapshot.
const (
	PartBytes        = 4 << 20 // fits an API request after base64 encoding
	MaxBytes         = 64 << 20
	MaxUnpackedBytes = 512 << 20
	MaxEntries       = 100_000 // files and directories
	MaxEdits         = 1000    // that the description of its checkout lists
)

// PathPrefix starts the URL path of every snapshot on the built-in git server.
const PathPrefix = "/_snapshots/"

// URL returns the repository of a module's snapshot on the git server at host:port.
func URL(server, module string) string { return "https://" + server + PathPrefix + module + ".git" }

// ModuleOf returns the module whose snapshot a repository's URL or URL path leads to, or "".
func ModuleOf(repository string) string {
	u, err := url.Parse(repository)
	if err != nil {
		return ""
	}
	rest, isSnapshot := strings.CutPrefix(u.Path, PathPrefix)
	name, _, _ := strings.Cut(rest, "/")
	if module, ok := strings.CutSuffix(name, ".git"); ok && isSnapshot {
		return module
	}
	return ""
}

// IsEnvFile reports whether a file is named as those with secret variables are. A snapshot contains one only if git
// tracks it, which its header states with [TrackedRecord].
func IsEnvFile(name string) bool {
	base := path.Base(name)
	isTemplate := slices.Contains([]string{".example", ".sample", ".template", ".dist"}, path.Ext(base))
	return (path.Ext(base) == ".env" || strings.HasPrefix(base, ".env.")) && !isTemplate
}

// TrackedRecord is the key of the PAX record that marks an env file as tracked by git.
const TrackedRecord = "MESH.tracked"

// DefinesModule reports whether a file that is named module.json is a module, rather than part of an application.
func DefinesModule(content io.Reader) bool {
	text, _ := io.ReadAll(io.LimitReader(content, PartBytes)) // reading the rest of the snapshot reports an error
	_, err := schema.ParseModule("module.json", text)
	return err == nil
}

// Walk checks an archive, and calls visit for each file and symbolic link. A link's content is its target.
func Walk(archive io.Reader, visit func(header *tar.Header, content io.Reader) error) error {
	unzipped, err := gzip.NewReader(archive)
	if err != nil {
		return fmt.Errorf("read the snapshot: %w", err)
	}
	limited := &io.LimitedReader{R: unzipped, N: 2 * MaxUnpackedBytes} // headers count too
	entries, isFile := tar.NewReader(limited), map[string]bool{}
	for size := int64(0); ; {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) && limited.N > 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the snapshot: %w", err)
		}
		if header.Typeflag == tar.TypeDir {
			continue
		}
		if size += min(header.Size, MaxUnpackedBytes+1); size > MaxUnpackedBytes {
			return fmt.Errorf("the snapshot has more than %d MiB", MaxUnpackedBytes>>20)
		}
		if len(isFile) > MaxEntries {
			return fmt.Errorf("the snapshot has more than %d files and directories", MaxEntries)
		}
		if err := checkEntry(header, isFile); err != nil {
			return fmt.Errorf("the snapshot's entry %.200q %w", header.Name, err)
		}
		content := io.Reader(entries)
		if header.Typeflag == tar.TypeSymlink {
			content, header.Size = strings.NewReader(header.Linkname), int64(len(header.Linkname))
		}
		if err := visit(header, content); err != nil {
			return err
		}
	}
}

// checkEntry refuses what git cannot store or a snapshot must not have. It records the entry and its parents in isFile.
func checkEntry(header *tar.Header, isFile map[string]bool) error {
	name := header.Name
	_, seen := isFile[name]
	switch {
	case header.Typeflag != tar.TypeReg && header.Typeflag != tar.TypeSymlink:
		return errors.New("is neither a file nor a symbolic link")
	case !fs.ValidPath(name) || name == "." || len(name) > 4096:
		return errors.New("is not a relative path in UTF-8")
	case slices.Contains(strings.Split(strings.ToLower(name), "/"), ".git"), IsEnvFile(name) && header.PAXRecords[TrackedRecord] == "":
		return errors.New("may hold secrets")
	case seen:
		return errors.New("appears twice")
	}
	isFile[name] = true
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if isFile[dir] {
			return errors.New("is below a file")
		}
		isFile[dir] = false
	}
	return nil
}
