package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider/grants"
	"github.com/mesh-control/mesh/internal/protocol/clusterstatus"
)

// votes holds the grants of each member of postgres-cluster, as digests of their passwords by user, or nil if it has not voted
// recently. It is nil for a single server, whose grants alone decide.
type votes []map[string]string

const (
	createVotesSQL = `CREATE SCHEMA IF NOT EXISTS provisioner;
CREATE TABLE IF NOT EXISTS provisioner.votes (member text PRIMARY KEY, logins jsonb NOT NULL, cast_at timestamptz NOT NULL)`
	// A member votes at least once in resyncIntervals, so this omits only those that have stopped.
	castVoteSQL = `
WITH own AS (INSERT INTO provisioner.votes VALUES ($1::text, $2::jsonb, now()) ON CONFLICT (member) DO UPDATE SET logins = $2, cast_at = now())
SELECT CASE WHEN listed = $1 THEN $2 ELSE logins END
FROM unnest($3::text[]) listed LEFT JOIN provisioner.votes ON member = listed AND cast_at > now() - interval '3 minutes'`
)

func voteFor(g grants.Grant) string { return passwordDigest(g.User, g.Password) }

// listedMembers returns the members according to this node's declaration.
func listedMembers() (names []string, err error) {
	var status struct{ Listed []struct{ Node string } }
	if err := files.ReadJSON(clusterstatus.File, &status); err != nil {
		return nil, fmt.Errorf("read the cluster's members: %w", err)
	}
	for _, member := range status.Listed {
		names = append(names, member.Node)
	}
	return names, nil
}

// castVote stores this member's grants, and reads the others'.
func (s *server) castVote(ctx context.Context, member string, members []string, all []grants.Grant) error {
	own := map[string]string{}
	for _, g := range all {
		own[g.User] = voteFor(g)
	}
	if err := s.exec(ctx, createVotesSQL); err != nil {
		return fmt.Errorf("create the table of the members' grants: %w", err)
	}
	rows, err := s.conn.Query(ctx, castVoteSQL, member, own, members)
	if err == nil {
		s.votes, err = pgx.AppendRows(votes{}, rows, pgx.RowTo[map[string]string])
	}
	if err != nil {
		return fmt.Errorf("compare the members' grants: %w", err)
	}
	return nil
}

// carry reports whether a majority agrees. One member is never a majority.
func (v votes) carry(agrees func(logins map[string]string) bool) bool {
	count := 0
	for _, logins := range v {
		if logins != nil && agrees(logins) {
			count++
		}
	}
	return v == nil || count > max(1, len(v)/2)
}

func (v votes) enable(g grants.Grant) bool {
	return v.carry(func(logins map[string]string) bool { return logins[g.User] == voteFor(g) })
}

func (v votes) revoke(user string) bool {
	return v.carry(func(logins map[string]string) bool { return logins[user] == "" })
}
