// Package project detects what a project is, and proposes a module for it: for a directory, a repository, an image or the text of
// a Compose file. It only reads the project, and calls no API.
//
// The CLI runs it for a directory, and a builder for the other sources. Both pass in the builder's [Rules], so that a project is
// judged by the code that will build it.
//
// The packages below it read a project's files: composefile, procfile, sopsfile, langversion and format. Package scaffold drafts the
// module.json, and modulecheck finds mistakes in one.
package project
