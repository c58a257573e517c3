package catalogue

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/shortlist"
)

const (
	// PreviewPrefix starts the name of every preview and of no other environment, so that a branch cannot
	// take the name of an environment such as staging.
	PreviewPrefix = "preview-"
	// MaxEnvironmentName is the length limit of an environment's name. It leaves 30 characters for a module's.
	MaxEnvironmentName = 32

	previewRule  = "previews" // environment name of the row whose ref is a branch pattern
	branchPrefix = "refs/heads/"
)

// previewName returns the environment name for a branch, such as preview-fix-login for fix/Login. It ends with
// a hash if it is shortened, or if the branch has characters outside ASCII, which are dropped.
func previewName(branch string) string {
	words := strings.FieldsFunc(strings.ToLower(branch), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	name := PreviewPrefix + strings.TrimPrefix(strings.Join(words, "-"), PreviewPrefix)
	dropsLetters := strings.ContainsFunc(branch, func(r rune) bool { return r >= utf8.RuneSelf })
	if len(words) > 0 && !dropsLetters && len(name) <= MaxEnvironmentName {
		return name
	}
	suffix := fmt.Sprintf("-%.3x", sha256.Sum256([]byte(branch)))
	return strings.TrimRight(name[:min(len(name), MaxEnvironmentName-len(suffix))], "-") + suffix
}

// preview is the environment of one branch.
type preview struct {
	ID                int64
	Name, Ref         string
	Removed, Deleting bool
}

// previewChanges is the result of [planPreviews].
type previewChanges struct {
	add, remove []preview
	skipped     []string // "BRANCH (reason)"
}

// planPreviews matches the previews to the branches that should have one. Existing previews take precedence
// over new branches, both for the limit and for a name.
func planPreviews(existing []preview, branches []string, limit int) previewChanges {
	var changes previewChanges
	byName, namesByRef, active := map[string]preview{}, map[string]string{}, 0
	for _, p := range existing {
		byName[p.Name], namesByRef[p.Ref] = p, p.Name
		switch {
		case p.Removed:
		case slices.Contains(branches, strings.TrimPrefix(p.Ref, branchPrefix)):
			active++
		default:
			changes.remove = append(changes.remove, p)
		}
	}
	for _, branch := range branches {
		ref := branchPrefix + branch
		wanted := preview{Name: cmp.Or(namesByRef[ref], previewName(branch)), Ref: ref} // an earlier release may have named it otherwise
		switch p, exists := byName[wanted.Name]; {
		case exists && p.Ref != wanted.Ref:
			changes.skipped = append(changes.skipped, fmt.Sprintf("%s (another branch has the name %s)", branch, p.Name))
		case exists && !p.Removed:
		case p.Deleting:
			changes.skipped = append(changes.skipped, branch+" (its previous data is being deleted)")
		case active >= limit:
			changes.skipped = append(changes.skipped, fmt.Sprintf("%s (the limit is %d)", branch, limit))
		default:
			active++
			byName[wanted.Name], changes.add = wanted, append(changes.add, wanted)
		}
	}
	return changes
}

// message names the first few branches that get no preview.
func (c previewChanges) message() string {
	const shown = 3
	if len(c.skipped) == 0 {
		return ""
	}
	return sanitizeForTextColumn("no preview for " + shortlist.Join(c.skipped, ", ", shown))
}

// pollPreviewRule creates and removes previews. Only a successful listing of the branches can remove one.
func (s *Service) pollPreviewRule(ctx context.Context, rule repository, auth *git.Credential, limits *gitLimits) error {
	if !acquireSemaphore(ctx, limits.lsRemote) {
		return ctx.Err()
	}
	defer releaseSemaphore(limits.lsRemote)
	bounded, cancel := context.WithTimeout(ctx, s.config.AskTimeout)
	defer cancel()
	branches, err := s.git.Branches(bounded, rule.remote(), auth)
	if err != nil {
		return s.recordPollFailure(ctx, rule, err)
	}
	branches = slices.DeleteFunc(branches, func(branch string) bool {
		matches, _ := path.Match(rule.Ref, branch) // the controller has validated the pattern
		return !matches || !utf8.ValidString(branch)
	})
	var changes previewChanges
	err = s.pool.Tx(ctx, func(tx pgx.Tx) (err error) {
		changes, err = recordPreviews(ctx, tx, rule, branches)
		return err
	})
	if err != nil {
		return fmt.Errorf("record the %s: %w", rule.URL, err)
	}
	changed := rule.State != StateOK || rule.Message != changes.message()
	if !changed && !s.shouldUpdateLastChecked(rule) {
		return nil
	}
	return s.recordRepositoryState(ctx, rule, StateOK, changes.message(), !changed)
}

func recordPreviews(ctx context.Context, tx pgx.Tx, rule repository, branches []string) (changes previewChanges, _ error) {
	// The repository's row lock serialises all changes to its set of environments.
	if _, err := tx.Exec(ctx, `SELECT FROM catalogue.repositories WHERE id = $1 FOR NO KEY UPDATE`, rule.Parent); err != nil {
		return changes, err
	}
	var limit int
	var current bool
	var followed []string // refs of production and of named environments, which need no preview
	err := tx.QueryRow(ctx, `
SELECT preview_limit, ref = $3 AND NOT removed, ARRAY(
  SELECT o.head_ref FROM catalogue.repositories o
  WHERE $2 IN (o.id, o.parent_id) AND o.rule_id IS NULL AND NOT o.removed AND o.head_ref IS NOT NULL)
FROM catalogue.repositories WHERE id = $1`, rule.ID, rule.Parent, rule.Ref).Scan(&limit, &current, &followed)
	if err != nil {
		return changes, err
	}
	if !current {
		return changes, errRepositoryChanged
	}
	rows, err := tx.Query(ctx, `SELECT id, environment, ref, removed, deleting FROM catalogue.repositories WHERE rule_id = $1`, rule.ID)
	if err != nil {
		return changes, err
	}
	existing, err := pgx.CollectRows(rows, pgx.RowToStructByPos[preview])
	if err != nil {
		return changes, err
	}
	branches = slices.DeleteFunc(slices.Clone(branches), func(branch string) bool { return slices.Contains(followed, branchPrefix+branch) })
	changes = planPreviews(existing, branches, limit)
	batch := &pgx.Batch{}
	for _, p := range changes.remove {
		batch.Queue(`SELECT catalogue.request_remove_environment($1, false)`, p.ID)
	}
	for _, p := range changes.add {
		batch.Queue(`SELECT catalogue.request_put_environment($1, $2, $3, $4, 0, 0)`, rule.Parent, p.Name, p.Ref, rule.ID)
	}
	return changes, tx.SendBatch(ctx, batch).Close()
}
