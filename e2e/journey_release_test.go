package e2e

import "fmt"

// releaseSteps fail or undo a release. Each takes several releases, which is too slow for make test-all.
var releaseSteps = []journeyStep{
	{"push a failing migration", (*journey).pushFailingMigration},
	{"push pending config", func(j *journey, c *checkout) { j.deploy(c); c.run("%s", j.nextConfigCommand()); j.releaseNews(0) }},
	{"push after a rollback", func(j *journey, c *checkout) { j.deploy(c); j.rollBack(c); j.releaseNews(0) }},
	{"deploy config that fails", (*journey).deployFailingConfig},
	{"push a version that fails its requests", func(j *journey, c *checkout) { j.pushBadKiosk(c, "500 Error", "sleep 9999") }},
	{"push a version that crashes after five seconds", func(j *journey, c *checkout) { j.pushBadKiosk(c, "200 OK", "sleep 5; exit 1") }},
	{"roll back with pending config", (*journey).rollBackWithPendingConfig},
}

// releaseNews takes a commit of the module news through build, plan and push. The caller must first deploy the application,
// because a push would release its last build, which the model does not track.
func (j *journey) releaseNews(wantExit int) {
	w := j.watched
	page := j.nextNumber()
	w.commitNews(page)
	w.run("mesh build --behind")
	w.wantExit(3, "mesh plan --exit-code")
	w.check()
	w.wantExit(wantExit, "mesh push --behind -y")
	w.pages[w.news] = page
	w.builtAt[w.news] = page
	next := j.model.afterReconfiguring()
	if j.workerImage() == j.model.tag { // the application is rebuilt if Mesh has polled the tag
		next.workerImage = j.model.tag
	}
	rebuilt := j.model.uploads[len(j.model.uploads)-1]
	rebuilt.workerImage = j.model.tag
	j.model.uploads = append(j.model.uploads, rebuilt)
	j.expect(next)
}

func (j *journey) pushCommit(c *checkout) {
	j.deploy(c)
	j.releaseNews(0)
}

// deployWholeCommit must leave the application's pending builds and config alone, because it is in another repository.
func (j *journey) deployWholeCommit(*checkout) {
	w := j.watched
	page := j.nextNumber()
	w.commitNews(page)
	w.run("mesh deploy --all --repo %s --commit HEAD -y", w.url)
	w.pages[w.news] = page
	w.builtAt[w.news] = page
}

// pushAfterBranchBuild builds a page that is not merged, and so must not be released.
func (j *journey) pushAfterBranchBuild(c *checkout) {
	j.deploy(c)
	w := j.watched
	page := j.nextNumber()
	w.run("git switch -qc pr-%d", page)
	w.commitNews(page)
	w.run("git switch -q main; mesh build %s %s --ref pr-%d", w.url, w.news, page)
	w.run("mesh push --behind -y")
}

func (j *journey) pushFailingMigration(c *checkout) {
	j.deploy(c)
	w := j.watched
	if _, deployed := w.pages[w.orders]; !deployed {
		w.commitOrders(0, "exit 0")
		w.deployFirst(w.orders)
	}
	w.commitOrders(j.nextNumber(), "exit 1")
	j.releaseNews(4)

	w.commitOrders(w.pages[w.orders], "exit 0") // a revert
	j.releaseNews(0)
	w.builtAt[w.orders] = w.builtAt[w.news]
}

// deployFailingConfig expects the failed value to be set aside, so that the next deploy works.
func (j *journey) deployFailingConfig(c *checkout) {
	j.deployConfig(c)
	if _, err := c.try(fmt.Sprintf("mesh config set GREETING=crash%d --deploy -y", j.nextNumber())); err == nil {
		j.t.Fatal("the deploy succeeded, want the application to crash")
	}
	j.check()
	j.commit(c)
	j.deploy(c)
}

func (j *journey) rollBackWithPendingConfig(c *checkout) {
	j.commit(c)
	j.deploy(c)
	c.run("%s", j.nextConfigCommand())
	j.rollBack(c)
	c.run("mesh deploy --keep-build -y")
	j.expect(j.model.afterReconfiguring())
}
