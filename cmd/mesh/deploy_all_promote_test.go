package main

import (
	"strings"
	"testing"
)

func TestDeployAllKeepsAPromotionUntilTheSourceChanges(t *testing.T) {
	m := newStagedMesh(t, "")
	m.mustRun(promoteShop)
	m.mustRun("deploy --all -y --commit " + m.repo.Run("rev-parse", "main")).wantStderr("keeps its promoted build")
	m.wantVersion("shop", "two")
	m.mustRun("deploy --all -y --commit " + m.commitOn("main", "three"))
	m.wantVersion("shop", "three")
}

func TestRolledBackPromotionIsNeitherPinnedNorPromoted(t *testing.T) {
	m := newStagedMesh(t, "")
	m.mustRun(promoteShop, "rollback shop -y")
	for _, command := range []string{"status", "status shop", "behind", "plan", "deploy shop -y", "deploy --all -y --commit " + m.repo.Run("rev-parse", "main")} {
		r := m.mustRun(command)
		output := r.stdout + r.stderr
		for _, claim := range []string{"pinned", "  promoted from", "keeps the commit that was promoted", "keeps its promoted", "does not serve"} {
			if strings.Contains(output, claim) {
				t.Errorf("mesh %s prints %q, although the promotion was rolled back:\n%s", command, claim, output)
			}
		}
		m.wantVersion("shop", "one")
	}
}
