// Package project detects what a project is, and proposes a module for it: for a directory, a repository, an image or the text of
// a Compose file. It only reads the project, and calls no API.
//
// The CLI runs it for a directory, and a builder for the other sources. Both pass in the builder's [Rules], so that a project is
// judged by the code that will build it.
package project
