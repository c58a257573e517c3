package catalogue

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

// pollLoop polls one repository until ctx is cancelled. It backs off after failures and polls early when
// woken.
func (s *Service) pollLoop(ctx context.Context, p *poller, watcher *watcher) {
	log := s.log.With("repository", p.id)
	failures, spread := 0, true
	for {
		watcher.syncWatches(p.id)
		err := s.pollRepository(ctx, p.id)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			failures = 0
		case errors.Is(err, errRepositoryChanged):
			p.triggerPoll()
		default:
			failures++
			log.Warn("failed to poll repository", "error", err, "failures", failures)
		}
		pause := s.pollDelay(failures)
		if spread && failures == 0 {
			// The poll loops of all repositories start together, so randomise the first delay to spread them
			// over the poll interval.
			spread, pause = false, time.Duration((0.1+0.9*rand.Float64())*float64(s.config.Poll))
		}
		timer := time.NewTimer(pause)
		select {
		case <-ctx.Done():
		case <-timer.C:
		case <-p.wake:
		}
		timer.Stop()
	}
}

// pollDelay returns the poll interval with exponential backoff, capped at MaxBackoff. Backoff starts at the
// third failure, so that a restart of the git server delays polling by only one or two intervals.
func (s *Service) pollDelay(failures int) time.Duration {
	return backoff.Jitter(backoff.Exponential(s.config.Poll, s.config.MaxBackoff, failures-2), 0.9, 1.1)
}

// pollRepository resolves the repository's ref and records its commit if the ref has moved.
func (s *Service) pollRepository(ctx context.Context, id int64) error {
	repo, err := s.loadRepository(ctx, id)
	if err != nil || repo.Removed || repo.Suspended {
		return err
	}
	limits := s.gitLimitsFor(repo)
	auth, err := s.credentialFor(ctx, repo)
	if err != nil {
		return s.recordPollFailure(ctx, repo, err)
	}
	if repo.Environment == previewRule {
		return s.pollPreviewRule(ctx, repo, auth, limits)
	}
	head, err := s.lookUpRemoteHead(ctx, repo, auth, limits)
	if err != nil {
		return s.recordPollFailure(ctx, repo, err)
	}
	// Skip the fetch if the commit, ref and parser version are all unchanged since the last poll. An empty
	// head.Ref counts as unchanged; it means that the repository is pinned to a commit without a branch or
	// tag.
	if head.Commit == repo.Commit && (head.Ref == repo.HeadRef || head.Ref == "") && repo.Reader == readerVersion {
		return s.recordUnchangedPoll(ctx, repo, describeUnorderedTags(head))
	}
	start := time.Now()
	err = s.fetchAndRecordCommit(ctx, repo, auth, limits)
	if err != nil {
		return s.recordPollFailure(ctx, repo, err)
	}
	s.metrics.read.Observe(time.Since(start).Seconds())
	return nil
}

func (s *Service) lookUpRemoteHead(ctx context.Context, repo repository, auth *git.Credential, limits *gitLimits) (git.Head, error) {
	if !acquireSemaphore(ctx, limits.lsRemote) {
		return git.Head{}, ctx.Err()
	}
	defer releaseSemaphore(limits.lsRemote)
	ctx, cancel := context.WithTimeout(ctx, s.config.AskTimeout)
	defer cancel()
	return s.git.LsRemote(ctx, repo.remote(), repo.polledRef(), auth)
}

// shouldUpdateLastChecked reports whether a poll that found no change should update the repository's
// last_checked column. Updates are normally ten poll intervals apart. A refresh request forces an update,
// because the requester waits for last_checked to pass the time of the request.
func (s *Service) shouldUpdateLastChecked(repo repository) bool {
	return time.Since(repo.LastChecked) > 10*s.config.Poll || repo.Refresh.After(repo.LastChecked)
}

// recordUnchangedPoll handles a poll that found no new commit. It writes to the database only if the
// repository was marked as failing, or if its message or last-checked time needs updating.
func (s *Service) recordUnchangedPoll(ctx context.Context, repo repository, message string) error {
	if repo.State != StateOK || repo.Message != message {
		return s.recordRepositoryState(ctx, repo, StateOK, message, false)
	}
	if s.shouldUpdateLastChecked(repo) {
		return s.recordRepositoryState(ctx, repo, StateOK, message, true)
	}
	return nil
}

// describeUnorderedTags returns the message of a readable repository, which is usually empty.
func describeUnorderedTags(head git.Head) string {
	if head.Unordered == "" {
		return ""
	}
	return "tags without a version such as 1.2.3 are skipped: " + head.Unordered
}

// recordPollFailure stores why the repository cannot be read and returns err. Errors that the repository did not
// cause, such as database errors and cancellation, are not stored.
func (s *Service) recordPollFailure(ctx context.Context, repo repository, err error) error {
	reason := git.ReasonOf(err)
	if reason == "" || ctx.Err() != nil {
		return err
	}
	var gitErr *git.Error
	errors.As(err, &gitErr)
	changed := repo.State != string(reason)
	if changed || s.shouldUpdateLastChecked(repo) {
		if recordErr := s.recordRepositoryState(ctx, repo, string(reason), gitErr.Message, !changed); recordErr != nil {
			return errors.Join(err, recordErr)
		}
	}
	return err
}

// fetchAndRecordCommit fetches the commit, parses its changed modules and records the result.
func (s *Service) fetchAndRecordCommit(ctx context.Context, repo repository, auth *git.Credential, limits *gitLimits) error {
	if !acquireSemaphore(ctx, limits.fetch) {
		return ctx.Err()
	}
	defer releaseSemaphore(limits.fetch)
	bounded, cancel := context.WithTimeout(ctx, s.config.FetchTimeout)
	defer cancel()
	snapshot, err := s.git.Fetch(bounded, repo.remote(), repo.polledRef(), auth)
	if err != nil {
		return err
	}
	if err := s.addGeneratedFiles(ctx, repo, snapshot); err != nil {
		return errors.Join(err, snapshot.Close())
	}
	found, err := s.diffCommit(bounded, repo, snapshot)
	if err = errors.Join(err, snapshot.Close()); err != nil {
		return err
	}
	head := describeCommit(snapshot.Commit)
	changes, err := s.recordCommit(ctx, repo, head, found)
	if err != nil {
		return err
	}
	s.log.Info("recorded commit", "repository", repo.URL, "commit", head.Commit,
		"changed", len(changes.Changed), "removed", len(changes.Removed), "conflicts", len(changes.Conflicts), "invalid", len(changes.Invalid))
	return nil
}

// commitDiff is the difference between the modules in a git commit and those recorded for its repository.
type commitDiff struct {
	files        []moduleFile
	changedPaths []string // module directories that were added, changed or removed
	modules      int      // number of modules in the commit
	meshFile     meshFile
}

// diffCommit finds the modules that a new commit changes, and parses their module.json files. It compares the
// commit with the catalogue.sources table. It also parses the modules in the directories reread.
//
// The diff becomes stale if another commit is recorded first. lockRepository detects this before the diff is
// stored.
func (s *Service) diffCommit(ctx context.Context, repo repository, snapshot *source.Snapshot, reread ...string) (commitDiff, error) {
	trees, err := s.loadModuleTreeHashes(ctx, repo.ID)
	if err != nil {
		return commitDiff{}, err
	}
	inputUsers, err := s.loadDirsWithExternalInputs(ctx, repo.ID, reread...)
	if err != nil {
		return commitDiff{}, err
	}
	files, err := snapshot.Walk(ctx, func(at, tree string) bool {
		return repo.Reader == readerVersion && trees[quotePathIfInvalidUTF8(at)] == tree && !inputUsers[at]
	})
	if err != nil {
		return commitDiff{}, err
	}
	files = withoutForeignFiles(repo.URL, snapshot, files, trees)
	c := commitDiff{files: make([]moduleFile, 0, len(files)), modules: len(trees)}
	for _, f := range files {
		if f.Known {
			c.files = append(c.files, moduleFile{Path: quotePathIfInvalidUTF8(f.Path), Known: true})
			continue
		}
		if err := ctx.Err(); err != nil {
			return c, err
		}
		s.metrics.parsed.Inc()
		read := parseModuleFile(ctx, snapshot, f, repo.Environment)
		if err := ctx.Err(); err != nil { // an interrupted expansion says nothing about the module
			return c, err
		}
		read.Same = repo.Reader == readerVersion && trees[read.Path] == read.Tree
		c.files = append(c.files, read)
		if read.Same {
			continue
		}
		c.changedPaths = append(c.changedPaths, read.Path)
		if _, recorded := trees[read.Path]; !recorded {
			c.modules++
		}
	}
	if c.meshFile, err = s.readMeshFile(ctx, repo, snapshot); err != nil {
		return c, err
	}
	gone := removedModuleDirs(slices.Collect(maps.Keys(trees)), c.files)
	c.changedPaths = append(c.changedPaths, gone...)
	c.modules -= len(gone)
	return c, nil
}

// parseModuleFile reads and validates one module.json. Errors go into the result's Error field, so that the
// commit's other modules are still recorded.
func parseModuleFile(ctx context.Context, snapshot *source.Snapshot, f source.File, environment string) moduleFile {
	r := moduleFile{Path: quotePathIfInvalidUTF8(f.Path), Tree: f.Tree, Blob: f.Blob}
	name := path.Join(r.Path, source.FileName)
	if f.Problem != "" {
		r.Error = name + ": " + f.Problem
		return r
	}
	if !utf8.ValidString(f.Path) {
		r.Error = name + ": the path is not valid UTF-8"
		return r
	}
	data, err := snapshot.Read(f.Blob)
	if err != nil {
		r.Error = name + ": " + err.Error()
		return r
	}
	module, err := schema.ParseModule(name, data)
	if err != nil {
		r.Module, r.Error = guessModuleName(data, environment), sanitizeForTextColumn(err.Error())
		return r
	}
	if module.Name, err = schema.NameInEnvironment(module.Name, environment); err != nil {
		r.Module, r.Error = guessModuleName(data, environment), name+": "+err.Error()
		return r
	}
	if r.Tree, err = git.SourceHash(snapshot.Objects, snapshot.Tree, f.Tree, module.Inputs); err != nil {
		// The module's source hash could not be computed, so store the whole repository's tree hash instead.
		// The module then looks changed at the next commit and is checked again.
		r.Tree, r.Module, r.Error = snapshot.Tree.String(), module.Name, sanitizeForTextColumn(name+": "+err.Error())
		return r
	}
	if module.Compose != nil {
		expansion, err := composefile.Expand(ctx, git.NewFiles(snapshot.Objects, snapshot.Tree), f.Path, module)
		if err != nil {
			r.Module, r.Error = module.Name, sanitizeForTextColumn(err.Error())
			return r
		}
		module = expansion.Module
		r.Compose = expansion.Built
	}
	document, err := json.Marshal(module)
	if err == nil {
		err = checkStorableJSON(document)
	}
	if err != nil {
		r.Module, r.Error = module.Name, name+": "+err.Error()
		return r
	}
	r.Module, r.Document = module.Name, document
	return r
}

// guessModuleName extracts a display name from an invalid module.json, or returns "".
func guessModuleName(data []byte, environment string) string {
	var named struct {
		Name string `json:"name"`
	}
	if json.Unmarshal(textfile.ToUTF8(data), &named) != nil || len(named.Name) > 63 {
		return ""
	}
	if named.Name != "" && environment != "" {
		named.Name += "-" + environment
	}
	return sanitizeForTextColumn(named.Name)
}

// checkStorableJSON rejects valid JSON that PostgreSQL cannot store.
func checkStorableJSON(document []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.UseNumber()
	for {
		token, err := decoder.Token()
		if err != nil {
			return nil //nolint:nilerr // only EOF is possible: the input came from json.Marshal
		}
		switch v := token.(type) {
		case string:
			if strings.ContainsRune(v, 0) {
				return errors.New("a JSON string contains a NUL character, which PostgreSQL cannot store")
			}
		case json.Number:
			if f, err := strconv.ParseFloat(v.String(), 64); err != nil || math.IsInf(f, 0) {
				return fmt.Errorf("JSON number %.40s is out of range for a 64-bit float", v)
			}
		}
	}
}

const maxTextBytes = 8 << 10

func sanitizeForTextColumn(s string) string {
	s = strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD")
	if len(s) > maxTextBytes {
		s = strings.ToValidUTF8(s[:maxTextBytes], "") + "…"
	}
	return s
}

// quotePathIfInvalidUTF8 quotes a path that is not valid UTF-8. Git allows such paths, but text columns do not.
func quotePathIfInvalidUTF8(dir string) string {
	if utf8.ValidString(dir) {
		return dir
	}
	return strconv.Quote(dir)
}

func acquireSemaphore(ctx context.Context, slots chan struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func releaseSemaphore(slots chan struct{}) { <-slots }
