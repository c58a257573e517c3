package ownmodules

import "strings"

const (
	sourceSubject  = "The mesh's own modules"
	releaseSubject = sourceSubject + ", release "
)

// CommitSubject returns the subject of a commit that has the source of these modules. release is the version that the
// programs of the same checkout report, or "". It is not in a file, because that would make unchanged modules behind.
func CommitSubject(release string) string {
	if release == "" {
		return sourceSubject
	}
	return releaseSubject + release
}

// ReleaseOfCommit returns the release that [CommitSubject] was given, or "" for any other commit.
func ReleaseOfCommit(subject string) string {
	release, found := strings.CutPrefix(subject, releaseSubject)
	if !found {
		return ""
	}
	return release
}
