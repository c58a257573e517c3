package buildrules

import (
	"regexp"
	"strings"
)

var (
	migrationTool = regexp.MustCompile(`^[^&]*\b(prisma|drizzle-kit|knex|sequelize|typeorm|payload)\b[^&]* ((db:)?migrate|migration:run|push)\b[^&]*$`)
	// sharesShellState matches the scripts whose commands cannot be separated.
	sharesShellState = regexp.MustCompile("[;|('\"`]|(^|&) *(cd|export|source|\\.) ")
	scriptSequence   = regexp.MustCompile(`\b(?:run-s|npm-run-all)((?: +\w[\w:.-]*)+) *(&&|$)`)
)

// CutMigration splits the script "build" of a package.json into the commands that migrate a database, and the others. migration is
// empty if there is none, or if the script is too complex.
func CutMigration(scripts map[string]string) (build, migration string) {
	expanded := scriptSequence.ReplaceAllStringFunc(scripts["build"], func(call string) string {
		m := scriptSequence.FindStringSubmatch(call)
		return "npm run " + strings.Join(strings.Fields(m[1]), " && npm run ") + m[2]
	})
	var builds, migrations []string
	for command := range strings.SplitSeq(expanded, "&&") {
		if command = strings.TrimSpace(command); migrationTool.MatchString(NodeCommand(command, scripts, nil)) {
			migrations = append(migrations, command)
		} else {
			builds = append(builds, command)
		}
	}
	if builds == nil || migrations == nil || sharesShellState.MatchString(expanded) {
		return scripts["build"], ""
	}
	return strings.Join(builds, " && "), strings.Join(migrations, " && ")
}
