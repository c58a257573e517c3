package e2e

import "testing"

// The script follows two commits from source to running container. The old version runs until the push.
func TestCommitBuildPushLoop(t *testing.T) {
	sharedMesh(t).runScript("loop")
}

func TestBuildUsesNewestCommit(t *testing.T) {
	sharedMesh(t).runScript("newer_commit")
}

func TestModulesInOneRepositoryDeployIndependently(t *testing.T) {
	sharedMesh(t).runScript("two_modules")
}

func TestBuildDoesNotDeploy(t *testing.T) {
	sharedMesh(t).runScript("building")
}

func TestBehindTracksModulesAndNodes(t *testing.T) {
	sharedMesh(t).runScript("behind")
}
