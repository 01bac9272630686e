//go:build unix

package servertest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Debian's paths. The manifest of zookeeper.jar lists its dependencies, except for a logger.
const (
	zooKeeperJar = "/usr/share/java/zookeeper.jar"
	logJar       = "/usr/share/java/slf4j-simple.jar"
	nettyJars    = "/usr/share/java/netty-*.jar" // for TLS
)

var zooKeeperFlags = []string{
	"-Xmx256m", "-Xshare:auto", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
	"-Dzookeeper.jmx.log4j.disable=true", "-Dzookeeper.forceSync=no", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
}

// zooKeeperCommand returns the command and the variables that run a server in the foreground. It
// prefers ZooKeeper's own script, which knows where its distribution keeps the libraries and Java.
func zooKeeperCommand(config string, tls bool) (command, env []string, err error) {
	script, err := findProgram("zkServer.sh", "zkServer")
	if err == nil {
		env = []string{"JMXDISABLE=true", "ZOO_LOG_DIR=" + filepath.Dir(config), "JVMFLAGS=" + strings.Join(zooKeeperFlags, " ")}
		return []string{script, "start-foreground", config}, env, nil
	}
	if _, jarErr := os.Stat(zooKeeperJar); jarErr != nil {
		return nil, nil, err
	}
	java, err := findProgram("java")
	if err != nil {
		return nil, nil, err
	}
	classPath := []string{zooKeeperJar, logJar}
	if tls {
		netty, _ := filepath.Glob(nettyJars) // the pattern is valid
		classPath = append(classPath, netty...)
	}
	mainClass := []string{"-cp", strings.Join(classPath, ":"), "org.apache.zookeeper.server.quorum.QuorumPeerMain"}
	return slices.Concat([]string{java}, zooKeeperFlags, mainClass, []string{config}), nil, nil
}
