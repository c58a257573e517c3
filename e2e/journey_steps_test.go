package e2e

import (
	"bytes"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/reconcile/api"
)

// A journeyStep gets the checkout of one of the two people.
type journeyStep struct {
	name string
	take func(*journey, *checkout)
}

// journeySteps, releaseSteps and dataSteps have a step for each command that changes a module.
var journeySteps = []journeyStep{
	{"edit", (*journey).edit},
	{"commit", (*journey).commit},
	{"deploy", func(j *journey, c *checkout) { j.deploy(c) }},
	{"deploy an edit", func(j *journey, c *checkout) { j.edit(c); j.deploy(c) }},
	{"deploy from the pipeline", func(j *journey, c *checkout) { j.commit(c); j.pull(j.pipeline); j.deploy(j.pipeline) }},
	{"deploy after a local run", func(j *journey, c *checkout) { j.runLocally(c); j.deploy(c) }},
	{"build without deploying", (*journey).buildOnly},
	{"set config", func(j *journey, c *checkout) { c.run("%s", j.nextConfigCommand()) }},
	{"set and deploy config", (*journey).deployConfig},
	{"deploy config after a build", func(j *journey, c *checkout) { j.buildOnly(c); j.deployConfig(c) }},
	{"decline a change of config", (*journey).declineConfig},
	{"commit, build and push", (*journey).pushCommit},
	{"deploy a whole commit", (*journey).deployWholeCommit},
	{"push after a branch's build", (*journey).pushAfterBranchBuild},
	{"add a domain", (*journey).addDomain},
	{"roll back", (*journey).rollBack},
	{"roll back during a deploy", (*journey).rollBackDuringDeploy},
	{"kill the client", (*journey).killClient},
	{"move the tag", (*journey).moveTag},
	{"update images", func(j *journey, c *checkout) { j.deploy(c, "--update-images") }},
	{"rename the service", func(j *journey, c *checkout) { j.origin.service = fmt.Sprint("web", j.nextNumber()); j.commit(c) }},
	{"rename the volume", func(j *journey, c *checkout) { j.origin.volume = fmt.Sprint("files", j.nextNumber()); j.commit(c) }},
	{"restart", func(j *journey, c *checkout) { c.run("mesh restart %s -y", j.module) }},
	{"stop and start", (*journey).stopAndStart},
	{"remove", (*journey).remove},
}

func (j *journey) launch() {
	seed := j.runLocally(j.owner)
	j.owner.run("mesh launch --name %s --with postgresql -y", j.module)
	j.model = journeyModel{
		tag: j.model.tag, seed: seed, releases: map[int64]inputs{}, hosts: []string{j.module + ".localhost"}, volumes: []string{j.owner.volume},
	}
	j.expect(j.model.noteDeploy(j.owner, "--update-images"))
}

func (j *journey) edit(c *checkout) {
	c.draft = j.nextNumber()
	c.save(j.image.String())
}

func (j *journey) moveTag(*checkout) {
	j.model.tag = j.nextNumber()
	j.image.moveTo(j.t, j.model.tag)
}

// pull discards the checkout's edit.
func (j *journey) pull(c *checkout) {
	c.run("git reset -q --hard; git pull -q")
	c.revision = j.origin
}

func (j *journey) commit(c *checkout) {
	j.origin.commit = j.nextNumber()
	j.pull(c)
	c.save(j.image.String())
	c.run("git commit -qam 'Change %d'; git push -q", c.commit)
}

// runLocally adds a row to the database in the checkout, which git neither tracks nor ignores.
func (j *journey) runLocally(c *checkout) (row int) {
	row = j.nextNumber()
	c.run("mkdir -p data; sqlite3 data/app.db 'PRAGMA journal_mode=wal; CREATE TABLE IF NOT EXISTS seed (n); INSERT INTO seed VALUES (%d)' >/dev/null", row)
	return row
}

func (j *journey) deploy(c *checkout, flags ...string) {
	next := j.model.noteDeploy(c, flags...)
	var required []string
	if j.model.dropsWork(c) {
		required = append(required, replaceFlag)
	}
	if j.model.unkeptFiles {
		required = append(required, keepCommand)
	}
	if j.model.leavesVolume(next) {
		required = append(required, renameCommand)
		j.model.volumes = append(j.model.volumes, next.volume)
	}
	j.followHints(c, strings.Join(append([]string{"mesh deploy"}, flags...), " "), required...)
	if image := j.workerImage(); len(flags) == 0 && j.model.mayReuse(next.revision, image) {
		next.workerImage = image
	}
	for _, greeting := range j.model.returningGreetings(next.revision) {
		page, err := j.request(j.model.hosts[0], "")
		mustSucceed(j.t, err)
		if strings.Contains(page, fmt.Sprintf("greeting=%d\n", greeting)) {
			next.greeting = greeting
			j.model.greeting = greeting
		}
	}
	j.expect(next)
}

// buildOnly leaves a newer build behind, by not confirming its plan.
func (j *journey) buildOnly(c *checkout) {
	j.edit(c)
	j.model.noteDeploy(c)
	before := j.lastBuild()
	if _, err := c.try("mesh deploy " + replaceFlag); err == nil {
		j.t.Fatal("the deploy succeeded without a confirmation")
	}
	if j.lastBuild() == before {
		j.t.Fatal("the unconfirmed deploy built nothing")
	}
}

// lastBuild returns "" if there is none, as after the undo of a deletion.
func (j *journey) lastBuild() string {
	var list api.BuildListOut
	j.runMeshJSON(&list, "builds", "--module", j.module, "--limit", "1")
	if len(list.Builds) == 0 {
		return ""
	}
	return list.Builds[0].ID
}

func (j *journey) nextConfigCommand() string {
	j.model.greeting = j.nextNumber()
	j.model.undone = nil
	return fmt.Sprintf("mesh config set GREETING=%d", j.model.greeting)
}

func (j *journey) deployConfig(c *checkout) {
	c.run("%s --deploy -y", j.nextConfigCommand())
	j.expect(j.model.afterReconfiguring())
}

// declineConfig does not confirm a change, which the next deploy must therefore lack.
func (j *journey) declineConfig(c *checkout) {
	if _, err := c.try(fmt.Sprintf("mesh config set GREETING=%d --deploy", j.nextNumber())); err == nil {
		j.t.Fatal("the change succeeded without a confirmation")
	}
	j.deploy(c)
}

func (j *journey) addDomain(c *checkout) {
	host := fmt.Sprintf("%s-%d.localhost", j.module, j.nextNumber())
	c.run("mesh domain add %s --deploy -y", host)
	j.model.hosts = append(j.model.hosts, host)
	j.expect(j.model.afterReconfiguring())
	_, err := j.request(host, "")
	mustSucceed(j.t, err)
}

// rollBack returns to one of the last releases that had other source.
func (j *journey) rollBack(c *checkout) {
	for len(j.rollbackTargets()) == 0 {
		j.commit(c)
		j.deploy(c)
	}
	version := choose(j, j.rollbackTargets()...)
	next := j.model.releases[version]
	j.followHints(c, fmt.Sprintf("mesh rollback %s --to v%d", j.module, version))
	if pending := j.model.greeting != j.model.deployed.greeting; !pending {
		j.model.undone = append(j.model.undone, j.model.greeting)
		j.model.greeting = next.greeting
	}
	j.model.rolledBack = append(j.model.rolledBack, j.model.deployed.revision)
	j.expect(next)
}

func (j *journey) rollbackTargets() []int64 {
	versions := slices.Sorted(maps.Keys(j.model.releases))
	return slices.DeleteFunc(versions[max(0, len(versions)-5):], func(v int64) bool { return j.model.releases[v].revision == j.model.deployed.revision })
}

// duringBuild starts a deploy that Mesh has no reason to refuse, and calls interfere while its build is unfinished.
func (j *journey) duringBuild(c *checkout, interfere func(deploy *exec.Cmd)) (output string, err error) {
	j.commit(c)
	j.deploy(c)
	j.commit(c)
	j.model.noteDeploy(c)
	var out bytes.Buffer
	deploy, before := c.command("exec mesh deploy -y"), j.lastBuild()
	deploy.Stdout, deploy.Stderr = &out, &out
	j.withBuilderPaused(func() {
		mustSucceed(j.t, deploy.Start())
		j.waitFor("the deploy requests a build", func() bool { return j.lastBuild() != before })
		interfere(deploy)
	})
	err = deploy.Wait()
	j.t.Log(&out)
	return out.String(), err
}

func (j *journey) withBuilderPaused(do func()) {
	for _, builder := range j.listContainers("builder") {
		if builder.State.Pid == 0 {
			continue
		}
		mustSucceed(j.t, syscall.Kill(builder.State.Pid, syscall.SIGSTOP))
		defer func() { mustSucceed(j.t, syscall.Kill(builder.State.Pid, syscall.SIGCONT)) }()
	}
	do()
}

func (j *journey) rollBackDuringDeploy(c *checkout) {
	for len(j.model.releases) == 0 { // as after the undo of a deletion; the rollback cannot build a target while the builder is paused
		j.commit(c)
		j.deploy(c)
	}
	out, err := j.duringBuild(c, func(*exec.Cmd) { j.rollBack(choose(j, j.owner, j.teammate)) })
	if err == nil {
		j.t.Fatal("the deploy succeeded, want it to be overruled by the rollback")
	}
	if !strings.Contains(out, "rollback") {
		j.t.Fatal("the deploy's error does not name the rollback")
	}
}

func (j *journey) killClient(c *checkout) {
	var before api.Release
	_, _ = j.duringBuild(c, func(deploy *exec.Cmd) { // the error is the signal
		before = j.lastRelease()
		mustSucceed(j.t, deploy.Process.Kill())
	})
	j.waitFor("the deploy finishes without its client", func() bool { last := j.lastRelease(); return last.ID != before.ID && last.Done() })
	j.expect(j.model.noteDeploy(c))
}

// stopAndStart has a newer build waiting, which neither command may release.
func (j *journey) stopAndStart(c *checkout) {
	j.buildOnly(c)
	c.run("mesh stop %s -y", j.module)
	j.model.stopped = true
	j.check()
	c.run("mesh start %s -y", j.module)
	j.model.stopped = false
}

// remove removes the module with or without its data, and brings it back.
func (j *journey) remove(*checkout) {
	j.commit(j.owner)
	if j.random.IntN(3) == 0 {
		j.deleteModule()
		j.launch()
		return
	}
	j.deploy(j.owner)
	j.owner.run("mesh rm %s -y", j.module)
	j.model.stopped = true
	j.check()
	j.model.stopped, j.model.hosts = false, j.model.hosts[:1] // a removal releases the added domains
	j.deploy(j.owner)
}

func (j *journey) deleteModule() { j.owner.run("mesh rm %s --delete-data --confirm %[1]s", j.module) }
