package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/programs/provider/grants"
)

// extensionImages holds public images with the extensions that Debian's PostgreSQL package lacks. %s is the major version.
var extensionImages = map[string]string{
	"vector": "pgvector/pgvector:pg%s", "postgis": "postgis/postgis:%s-3.5", "postgis_raster": "postgis/postgis:%s-3.5",
}

func splitNames(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

func requestedExtensions(g grants.Grant) []string { return splitNames(g.Wishes["extensions"]) }

// checkExtensions refuses a grant that asks for an extension which is not allowed, or not in the server's image.
func (s *server) checkExtensions(ctx context.Context, g grants.Grant) error {
	module, set := "postgres", "mesh assign postgres --node NODE"
	if s.votes != nil {
		module, set = "postgres-cluster", "mesh place postgres-cluster"
	}
	for _, name := range requestedExtensions(g) {
		if !slices.Contains(s.allowedExtensions, name) {
			return grants.Refuse("extension %s is not allowed, because a superuser would install it; to allow it, run "+
				"%s --set extensions=%s and %s", name, set, strings.Join(append(slices.Clip(s.allowedExtensions), name), ","), hint.Apply(module))
		}
		var available bool
		var major int
		err := s.conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_available_extensions WHERE name = $1), current_setting('server_version_num')::int / 10000`,
			name).Scan(&available, &major)
		if err != nil {
			return fmt.Errorf("look up extension %s: %w", name, err)
		}
		if !available {
			var bundled string
			if name == "vector" && major < 17 {
				bundled = ". The PostgreSQL 17 of Mesh's packages has it too: see mesh-genesis upgrade-servers"
			}
			return grants.Refuse("the server's image lacks extension %s; %s. Import it with mesh registry import FILE local.mesh/%s:installed, "+
				"and run mesh build %[3]s --no-cache and mesh deploy %[3]s%s", name, s.suggestImage(name, strconv.Itoa(major)), module, bundled)
		}
	}
	return nil
}

func (s *server) suggestImage(extension, major string) string {
	if s.votes != nil {
		return "build an image with PostgreSQL " + major + ", Patroni, etcd and that extension"
	}
	if image, known := extensionImages[extension]; known {
		return fmt.Sprintf(image, major) + " has it"
	}
	return "build an image of PostgreSQL " + major + " that has it"
}

// installExtensions creates a grant's extensions in the schema public, unless the database has them. It never removes one.
func (s *server) installExtensions(ctx context.Context, g grants.Grant, database string) error {
	names := requestedExtensions(g)
	if len(names) == 0 {
		return nil
	}
	config := s.conn.Config()
	config.Database = database
	// The database's owner can set these, and so substitute their own functions or role.
	config.RuntimeParams["search_path"], config.RuntimeParams["role"] = "pg_catalog", "none"
	config.RuntimeParams["lock_timeout"], config.RuntimeParams["statement_timeout"] = "5s", "40s"
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return connectError{err}
	}
	defer conn.Close(context.WithoutCancel(ctx))
	for _, name := range names {
		_, err := conn.Exec(ctx, "CREATE EXTENSION IF NOT EXISTS "+quoteName(name)+" SCHEMA public CASCADE")
		if failure, ok := errors.AsType[*pgconn.PgError](err); ok { // an error would fail the deploys of other consumers too
			return grants.Refuse("install extension %s in database %s: %s", name, database, failure.Message)
		} else if err != nil {
			return fmt.Errorf("install extension %s: %w", name, err)
		}
	}
	return nil
}
