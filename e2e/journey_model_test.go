package e2e

import (
	"fmt"
	"slices"
)

// revision is the content of a checkout. The history is linear, so a checkout contains every commit with a lower number.
type revision struct {
	commit          int
	service, volume string // names in the Compose file
	draft           int    // an uncommitted edit, or 0
}

// inputs are what a release is made from. A command changes only those that it names.
type inputs struct {
	revision
	deployedBy            string
	webImage, workerImage int
	greeting              int
}

// journeyModel predicts what a module serves.
type journeyModel struct {
	deployed inputs
	releases map[int64]inputs // by version
	uploads  []inputs         // of every deploy that may have built, released or not
	tag      int              // the image that the registry's tags point at
	greeting int              // in the config, deployed or not
	stopped  bool
	volumes  []string // the names that lead to the volume
	hosts    []string
	writes   []int // acknowledged
	seed     int   // a row of the local SQLite file, which only the launch copies

	rolledBack []revision // the sources that a rollback has replaced
	undone     []int      // the greetings that a rollback has undone since the last one was set

	unkeptFiles bool // a container has data outside its volumes
}

// The remedies that the hint of a refusal can contain.
const (
	replaceFlag   = "--replace"
	renameCommand = "mesh volume rename"
	keepCommand   = "mesh volume add"
	retryFlag     = "--retry"
)

// noteDeploy returns the inputs after a deploy from a checkout. Only the service without data follows its tag unasked.
func (m *journeyModel) noteDeploy(from *checkout, flags ...string) inputs {
	next := inputs{revision: from.revision, deployedBy: from.operator, webImage: m.deployed.webImage, workerImage: m.tag, greeting: m.greeting}
	if slices.Contains(flags, "--update-images") {
		next.webImage = m.tag
	}
	m.uploads = append(m.uploads, next)
	return next
}

// mayReuse reports whether unchanged source may have a build with that worker image. Mesh reuses it until it has polled the tag.
func (m *journeyModel) mayReuse(source revision, workerImage int) bool {
	return slices.ContainsFunc(m.uploads, func(earlier inputs) bool { return earlier.revision == source && earlier.workerImage == workerImage })
}

// returningGreetings returns the greetings that a deploy of a source may restore. A checkout's local data is part of its upload, so
// Mesh may also take the same revision for another source.
func (m *journeyModel) returningGreetings(source revision) []int {
	if !slices.Contains(m.rolledBack, source) {
		return nil
	}
	return m.undone
}

// afterReconfiguring returns the inputs after a command with --deploy.
func (m *journeyModel) afterReconfiguring() inputs {
	next := m.deployed
	next.greeting = m.greeting
	return next
}

// dropsWork reports whether a deploy from a checkout would drop a deployed commit, or another person's edit.
func (m *journeyModel) dropsWork(from *checkout) bool {
	othersEdit := m.deployed.draft != 0 && m.deployed.deployedBy != from.operator
	return from.commit < m.deployed.commit || othersEdit
}

// leavesVolume reports whether a release would no longer mount the volume that has the data.
func (m *journeyModel) leavesVolume(next inputs) bool {
	return !slices.Contains(m.volumes, next.volume)
}

// page returns the application's expected response.
func (m *journeyModel) page() string {
	d := m.deployed
	return fmt.Sprintf("commit=%d draft=%d image=%d greeting=%d\npostgres %v\nsqlite %[5]v seed=%d ok\nvolume %[5]v",
		d.commit, d.draft, d.webImage, d.greeting, m.writes, m.seed)
}
