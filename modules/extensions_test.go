package modules_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
)

func TestProvisionerInstallsOnlyAllowedExtensions(t *testing.T) {
	p := startProvisioner(t, "", "--extensions=earthdistance,vector,unheard-of")
	withExtensions := func(serial int, names string) login {
		l := newLogin("maps", "n1", serial)
		l.Wishes = map[string]string{"extensions": names}
		return l
	}
	p.grantAndRun(withExtensions(1, "earthdistance"), "SELECT earth_distance(ll_to_earth(0, 0), ll_to_earth(0, 1))") // only a superuser can install it

	l := withExtensions(2, "dblink")
	p.request(l.file, l.Grant, "mesh assign postgres --node NODE --set extensions=earthdistance,vector,unheard-of,dblink")
	l = withExtensions(2, "unheard-of")
	p.request(l.file, l.Grant, "lacks extension unheard-of; build an image of PostgreSQL")

	conn, err := pgx.Connect(t.Context(), p.server.String())
	p.check(err)
	defer conn.Close(context.Background())
	var refusal string
	p.check(conn.QueryRow(t.Context(), `SELECT CASE count(*) WHEN 0 THEN 'pgvector/pgvector:pg' ELSE '' END FROM pg_available_extensions WHERE name = 'vector'`).
		Scan(&refusal))
	l = withExtensions(2, "vector")
	p.request(l.file, l.Grant, refusal)
}
