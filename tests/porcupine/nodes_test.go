// Tests against processes of the binary in FANFARE_BIN.

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// .ci/mutants runs this with B2, whose leader acks a message before it is committed.
func TestAcksSurviveTheLossOfAnIsolatedLeader(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader()
	// B2 would go unnoticed if the isolated leader had served no request: such a node acks nothing.
	c.succeedAt([]int{leader}, publish)
	followers := []int{(leader + 1) % 3, (leader + 2) % 3}
	for _, n := range followers {
		c.pause(n)
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	t.Log("the write to the isolated leader:", c.recorder.act(ctx, leader, 0, publish))
	// The followers die too, or they would find the message in their sockets.
	c.killAll()
	for _, n := range followers {
		c.start(n)
	}
	c.succeed(publish)
	expect(t, c.history(), linearizable, "")
}

func TestANodeThatIsRolledBackIsRejected(t *testing.T) {
	c := startCluster(t, 1)
	data, backup := filepath.Join(c.dir, "n0"), filepath.Join(c.dir, "backup")
	c.succeed(publish)
	c.killAll()
	c.must(exec.Command("cp", "-a", data, backup).Run())
	c.start(0)
	c.succeed(publish)
	c.killAll()
	c.must(os.RemoveAll(data))
	c.must(os.Rename(backup, data))
	c.start(0)
	c.succeed(publish)
	expect(t, c.history(), violated, "topic porcupine.0")
}

func TestALockOutlivesItsLeaderAndThenExpires(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader()
	c.takeLock(leader)
	c.killAll()
	c.start((leader + 1) % 3)
	c.start((leader + 2) % 3)
	c.takeLock((leader + 1) % 3)
	c.start(leader)
	expect(t, c.history(), linearizable, "2 locks were taken")
}

// takeLock lets the client of this node try until it holds the lock.
func (c *cluster) takeLock(n int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for c.recorder.actOn(ctx, n, 0, setIf, lockName) != done {
		if !sleep(ctx, retryPause) {
			c.t.Fatalf("the lock was not taken:\n%s", &c.recorded)
		}
	}
}

// A cluster has one shard. Each node has a random loopback address, so that it can keep its ports.
type cluster struct {
	t         *testing.T
	dir       string
	hosts     []string
	processes map[int]*exec.Cmd
	recorder  *recorder
	recorded  bytes.Buffer
}

const edgePort, grpcPort, peerPort, opsPort = ":6181", ":6182", ":6183", ":6184"

func startCluster(t *testing.T, size int) *cluster {
	t.Parallel()
	c := &cluster{t: t, dir: t.TempDir(), processes: map[int]*exec.Cmd{}}
	t.Cleanup(c.killAll)
	subnet := 256 + rand.IntN(254*256)
	var urls []string
	for n := range size {
		c.hosts = append(c.hosts, fmt.Sprintf("127.%d.%d.%d", subnet/256, subnet%256, n+1))
		urls = append(urls, "http://"+c.hosts[n]+edgePort)
	}
	for n := range c.hosts {
		c.start(n)
	}
	c.run("cluster", "init", "--shards", "1", "--wait", "60s", "--ops", "http://"+c.hosts[0]+opsPort)
	c.recorder = newRecorder(urls, &c.recorded)
	c.succeed(readHead)
	c.run("topic", "set", "porcupine.*", "--dedup-age", "1h", "--state", "shared", "--value-age", valueAge.String())
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) command(args ...string) *exec.Cmd {
	binary := os.Getenv("FANFARE_BIN")
	if binary == "" {
		c.t.Fatal("set FANFARE_BIN to the absolute path of fanfare, or run .ci/porcupine")
	}
	command := exec.Command(binary, args...)
	command.Dir, command.Stderr = c.dir, os.Stderr
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command
}

func (c *cluster) run(args ...string) []byte {
	c.t.Helper()
	command, node := c.command(args...), "http://"+c.hosts[0]
	command.Env = append(os.Environ(), "FANFARE_URL="+node+edgePort, "FANFARE_GRPC="+node+grpcPort)
	output, err := command.Output()
	c.must(err)
	return output
}

func (c *cluster) start(n int) {
	name, host := fmt.Sprint("n", n), c.hosts[n]
	node := c.command("serve", "--insecure-open", "--cluster", "porcupine", "--name", name, "--data", name,
		"--edge", host+edgePort, "--grpc", host+grpcPort, "--peer", host+peerPort, "--ops", host+opsPort,
		"--seeds", strings.Join(c.hosts, peerPort+",")+peerPort)
	// An isolated leader must keep its lease until a write arrives, even on a busy machine.
	node.Env = append(os.Environ(), "FANFARE_RAFT__ELECTION=1s", "FANFARE_LOGS__FILTER=error")
	c.must(node.Start())
	c.processes[n] = node
}

func (c *cluster) pause(n int) {
	process := c.processes[n].Process
	c.must(process.Signal(syscall.SIGSTOP))
	_, err := syscall.Wait4(process.Pid, nil, syscall.WUNTRACED, nil)
	c.must(err)
}

func (c *cluster) killAll() {
	for n, node := range c.processes {
		c.must(node.Process.Kill())
		_ = node.Wait() // It reports the signal.
		delete(c.processes, n)
	}
}

func (c *cluster) leader() (n int) {
	var status struct {
		Shards []struct{ Leader int }
		Nodes  []struct {
			ID   int
			Name string
		}
	}
	c.must(json.Unmarshal(c.run("cluster", "status", "--wait", "60s", "--json"), &status))
	names := map[int]string{}
	for _, node := range status.Nodes {
		names[node.ID] = node.Name
	}
	_, err := fmt.Sscanf(names[status.Shards[0].Leader], "n%d", &n)
	c.must(err)
	return n
}

// succeed tries operations of this kind at the running nodes until one is done.
func (c *cluster) succeed(k kind) {
	c.t.Helper()
	c.succeedAt(slices.Collect(maps.Keys(c.processes)), k)
}

func (c *cluster) succeedAt(nodes []int, k kind) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for {
		for _, n := range nodes {
			if c.recorder.act(ctx, n, 0, k) == done {
				return
			}
			if !sleep(ctx, retryPause) {
				c.t.Fatalf("no %s succeeded:\n%s", k, &c.recorded)
			}
		}
	}
}

// history adds enough reads for a verdict, and ends the recording.
func (c *cluster) history() []operation {
	for range minCompleted {
		c.succeed(readHead)
	}
	c.must(c.recorder.finish())
	history, err := readHistory(&c.recorded)
	c.must(err)
	return history
}
