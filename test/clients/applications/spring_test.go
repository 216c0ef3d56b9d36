// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package applications

import (
	"path/filepath"
	"testing"

	"lateral/internal/testutil/lab"
)

// A Spring Boot application with Spring Security and Spring Session survives the loss of any
// machine. Its client is Jedis, which waits 2 seconds for a reply.
func TestSpring(t *testing.T) {
	lab.Long(t)
	app := buildSpring(t)
	s := newSite(t)
	s.serve(app)
	s.survivePowerFailures()
	s.expectKeys("0", "spring:session:sessions:*")
}

// A spring is the application in the directory spring.
type spring struct {
	notesAPI
	classPath string
}

func buildSpring(t *testing.T) spring {
	need(t, "java", "javac", "mvn")
	jars, classes := t.TempDir(), t.TempDir()
	run(t, "mvn", "-q", "-B", "-f", source(t, "spring/pom.xml"), "dependency:copy-dependencies", "-DoutputDirectory="+jars)
	classPath := classes + ":" + filepath.Join(jars, "*")
	run(t, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-parameters", "-cp", classPath, "-d", classes, source(t, "spring/Notes.java"))
	return spring{classPath: classPath}
}

func (s spring) start(m *machine) {
	m.launch(nil, "java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", s.classPath, "notes.Notes",
		"--server.port="+webPort, "--spring.data.redis.host=127.0.0.1", "--spring.data.redis.password="+redisPassword,
		"--spring.data.redis.client-type=jedis", "--spring.session.timeout=1h", "--spring.main.banner-mode=off", "--logging.level.root=warn")
}
