package catalogue

import (
	"context"
	"strings"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/git/gitref"
	"github.com/mesh-control/mesh/internal/store"
)

// commitRetention is how long a commit's description is retained once no module's source refers to it.
const commitRetention = "1 year"

// maxCommitText limits a commit's subject and author, in characters.
const maxCommitText = 200

// commitDescription holds the parts of a git commit that are shown to operators.
type commitDescription struct {
	git.Head
	subject, author string
	committedAt     time.Time
}

// describeCommit copies what it needs from c, so that the git objects can be garbage collected.
func describeCommit(c *git.Commit) commitDescription {
	return commitDescription{Head: c.Head, subject: displayLine(c.Message), author: displayLine(c.Author), committedAt: c.CommittedAt}
}

// displayLine returns the start of the first line of text, as valid UTF-8 without control characters.
func displayLine(text string) string {
	text, _, _ = strings.Cut(strings.TrimSpace(text), "\n")
	var line []rune
	for _, r := range text {
		if len(line) == maxCommitText {
			line[maxCommitText-1] = '…'
			break
		}
		if unicode.IsControl(r) {
			r = ' '
		}
		line = append(line, r)
	}
	return strings.TrimSpace(string(line))
}

func (c commitDescription) store(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `INSERT INTO catalogue.commits (hash, subject, author, committed_at) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`,
		c.Commit, c.subject, c.author, c.committedAt)
	return err
}

// storeReleaseTag records the commit's version if the repository follows a pattern of tags.
func (c commitDescription) storeReleaseTag(ctx context.Context, tx pgx.Tx, repo repository) error {
	version := gitref.Version(repo.Ref, c.Ref)
	if version == nil {
		return nil
	}
	_, err := tx.Exec(ctx, `
INSERT INTO catalogue.release_tags (repository_id, commit, tag, version) VALUES ($1, $2, $3, $4)
ON CONFLICT (repository_id, commit) DO UPDATE SET tag = $3, version = $4`, repo.ID, c.Commit, strings.TrimPrefix(c.Ref, "refs/tags/"), version)
	return err
}

func (s *Service) pruneCommits(ctx context.Context) error {
	return store.Exec(ctx, s.pool, "delete expired commit descriptions", `
DELETE FROM catalogue.commits c WHERE seen_at < catalogue.mesh_now() - $1::interval
  AND NOT EXISTS (SELECT FROM catalogue.sources s WHERE s.commit = c.hash)`, commitRetention)
}
