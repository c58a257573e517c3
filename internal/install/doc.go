// Package install groups what the installer, package genesis, shares with other programs. It has no code of its own.
//
//   - prerequisites lists what a machine needs.
//   - foundation runs PostgreSQL and RabbitMQ, and external describes servers that a mesh uses but does not run.
//   - carried assembles images from installed software; packaged and releasefile find the files of a release.
package install
