package carried

import (
	"context"
	_ "embed"
	"fmt"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

const postgresRepository = "docker.io/library/postgres"

// PostgresReference names the public PostgreSQL 15 image. On Debian 12, [Postgres] assembles a local
// substitute under the same name.
const PostgresReference = postgresRepository + ":15"

//go:embed postgres-entrypoint.sh
var postgresEntrypoint string

// Postgres assembles an image from the newest installed PostgreSQL package, tagged with its major version. It
// includes the shared libraries, and busybox for the entrypoint. JIT support is omitted to save 100 MB.
func (s System) Postgres(ctx context.Context, cache string) (Image, error) {
	bin, err := s.postgresBin()
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for PostgreSQL: %w", err)
	}
	major := filepath.Base(filepath.Dir(bin))
	key, err := s.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for PostgreSQL: %w", err)
	}
	return cachedImage(cache, "postgres", key+postgresEntrypoint, postgresRepository+":"+major, func(dir string) error {
		t, err := s.postgresImageFiles(ctx, major)
		if err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{
			Env: []string{
				"PATH=" + bin + ":/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8",
				"PG_MAJOR=" + major, "PGDATA=/var/lib/postgresql/data",
			},
			Entrypoint: []string{"docker-entrypoint.sh"}, Cmd: []string{"postgres"},
			ExposedPorts: map[string]struct{}{"5432/tcp": {}},
			StopSignal:   "SIGINT", // fast shutdown: SIGTERM would wait for every client to leave
		})
	})
}

func (s System) postgresImageFiles(ctx context.Context, majorVersion string) (imageFiles, error) {
	t := s.newMinimalRootFS("postgres")
	var programs []string
	for _, root := range []string{"/usr/lib/postgresql/" + majorVersion, "/usr/share/postgresql/" + majorVersion,
		"/usr/share/zoneinfo", "/usr/lib/locale/C.utf8"} {
		found, err := t.addLocalDir(root, func(base string) bool {
			switch base {
			case "bitcode", "pgxs", "man":
				return true
			}
			return strings.HasPrefix(base, "llvmjit") || isTimeZoneVariant(base)
		})
		if err != nil {
			return t, err
		}
		programs = append(programs, found...)
	}
	if err := t.addSharedLibraries(ctx, programs); err != nil {
		return t, err
	}
	t.addDir("var/lib/postgresql", 0o755)
	t.addDir("var/run/postgresql", 0o1777)
	t.addTextFile("usr/bin/docker-entrypoint.sh", postgresEntrypoint, 0o755)
	return t, t.addShell(ctx)
}
