package engine

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/subpath"
)

// maxTableBytes bounds /etc/passwd and /etc/group.
const maxTableBytes = 1 << 20

// LookupUser converts "user" or "user:group" to numeric IDs. Like the container engine, it reads the
// container's /etc/passwd and /etc/group. The container need not be running. An empty user means root.
func (e *Engine) LookupUser(ctx context.Context, container, user string) (uid, gid int, err error) {
	return resolveImageUIDAndGID(user, func(file string) (string, error) {
		text, err := e.readFile(ctx, container, file)
		if errors.Is(err, ErrNotFound) {
			return "", nil
		}
		if err == nil {
			return text, nil
		}
		// Docker 28.5 cannot copy from a container that mounts a file inside a read-only mount, as a job does with its release's files.
		if text, known := e.readFromLayers(ctx, container, file); known {
			return text, nil
		}
		return "", err
	})
}

func resolveImageUIDAndGID(user string, read func(file string) (string, error)) (uid, gid int, err error) {
	name, group, _ := strings.Cut(user, ":")
	if name == "" || name == "root" {
		name, group = "0", cmp.Or(group, "0")
	}
	uid, numeric := parseUIDOrGID(name)
	if !numeric || group == "" {
		passwd, err := read("/etc/passwd")
		if err != nil {
			return 0, 0, err
		}
		if id, primary, found := findPasswdOrGroupEntry(passwd, name); found {
			uid, group = id, cmp.Or(group, primary)
		} else if !numeric {
			return 0, 0, fmt.Errorf("user %q is not in the image's /etc/passwd; use a numeric id", name)
		}
	}
	if gid, numeric = parseUIDOrGID(cmp.Or(group, "0")); numeric {
		return uid, gid, nil
	}
	groups, err := read("/etc/group")
	if err != nil {
		return 0, 0, err
	}
	gid, _, found := findPasswdOrGroupEntry(groups, group)
	if !found {
		return 0, 0, fmt.Errorf("group %q is not in the image's /etc/group; use a numeric id", group)
	}
	return uid, gid, nil
}

// findPasswdOrGroupEntry looks up a name or numeric id in the text of /etc/passwd or /etc/group. It returns
// the entry's id and the next field, which in /etc/passwd is the primary group id.
func findPasswdOrGroupEntry(table, name string) (id int, fieldAfterID string, found bool) {
	for line := range strings.Lines(table) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) >= 4 && (fields[0] == name || fields[2] == name) {
			id, found = parseUIDOrGID(fields[2])
			return id, fields[3], found
		}
	}
	return 0, "", false
}

func parseUIDOrGID(text string) (int, bool) {
	id, err := strconv.ParseUint(text, 10, 31)
	return int(id), err == nil
}

// readFile returns the first MiB of a file in a container.
func (e *Engine) readFile(ctx context.Context, container, file string) (string, error) {
	found, err := e.cli.CopyFromContainer(ctx, container, client.CopyFromContainerOptions{SourcePath: file})
	if target := found.Stat.LinkTarget; err == nil && target != "" && target != file {
		found.Content.Close()
		found, err = e.cli.CopyFromContainer(ctx, container, client.CopyFromContainerOptions{SourcePath: target})
	}
	if err != nil {
		return "", wrapEngineError("read the container's", file, err)
	}
	defer found.Content.Close()
	archive := tar.NewReader(found.Content)
	if _, err := archive.Next(); err != nil {
		return "", wrapEngineError("read the container's", file, err)
	}
	text, err := io.ReadAll(io.LimitReader(archive, maxTableBytes))
	return string(text), wrapEngineError("read the container's", file, err)
}

// readFromLayers returns a regular file of a container without the engine's help, or "" if there is none. known is false if only the
// engine can tell, as for a link or a mounted file.
func (e *Engine) readFromLayers(ctx context.Context, id, file string) (text string, known bool) {
	found, err := e.cli.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return "", false
	}
	for _, m := range found.Container.Mounts {
		if subpath.Within(file, path.Clean(m.Destination)) {
			return "", false
		}
	}
	dirs := e.findOverlay(ctx, found.Container)
	if dirs.upper == "" {
		return "", false
	}
	for _, dir := range append([]string{dirs.upper}, dirs.lower...) {
		text, err := readRegularFile(dir, "."+file)
		if !errors.Is(err, fs.ErrNotExist) {
			return text, err == nil
		}
	}
	return "", true
}

func readRegularFile(dir, name string) (string, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	info, err := root.Lstat(name)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() || info.Size() > maxTableBytes {
		return "", fs.ErrInvalid
	}
	text, err := root.ReadFile(name)
	return string(text), err
}
