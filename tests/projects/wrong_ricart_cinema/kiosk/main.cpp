// Cinema kiosks mark sold seats in one seat map (Ricart-Agrawala).
#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <condition_variable>
#include <cstdio>
#include <fstream>
#include <map>
#include <mutex>
#include <random>
#include <sstream>
#include <string>
#include <thread>
#include <vector>
using namespace std;

const char* SEATS = "/hall/seats.txt";
const int SALES = 8;

enum State { RELEASED, WANTED, HELD };

int myId, peers;
State state = RELEASED;
int highest = 0, myStamp = 0, replies = 0, closedKiosks = 0;
vector<int> deferred;
map<int, int> sockets;
mutex m;
condition_variable changed;

void sendTo(int id, const string& type, int stamp = 0) {
    string line = type + " " + to_string(myId) + " " + to_string(stamp) + "\n";
    send(sockets[id], line.data(), line.size(), MSG_NOSIGNAL);
}

int connectTo(int id) {
    while (true) {
        addrinfo hints{}, *res;
        hints.ai_family = AF_INET;
        hints.ai_socktype = SOCK_STREAM;
        if (getaddrinfo(("kiosk" + to_string(id)).c_str(), "8800", &hints, &res) == 0) {
            int fd = socket(AF_INET, SOCK_STREAM, 0);
            int rc = connect(fd, res->ai_addr, res->ai_addrlen);
            freeaddrinfo(res);
            if (rc == 0) return fd;
            close(fd);
        }
        usleep(250000);
    }
}

void receiver(int fd) {
    FILE* in = fdopen(fd, "r");
    char word[16];
    int from, stamp;
    while (fscanf(in, "%15s %d %d", word, &from, &stamp) == 3) {
        lock_guard<mutex> lock(m);
        string type = word;
        highest = max(highest, stamp);
        if (type == "REQUEST") {
            if (state == HELD || (state == WANTED && myStamp < stamp))
                deferred.push_back(from);
            else
                sendTo(from, "OK");
        } else if (type == "OK") {
            replies++;
        } else if (type == "BYE") {
            closedKiosks++;
        }
        changed.notify_all();
    }
}

void enter() {
    unique_lock<mutex> lock(m);
    state = WANTED;
    myStamp = ++highest;
    replies = 0;
    for (auto& peer : sockets) sendTo(peer.first, "REQUEST", myStamp);
    changed.wait(lock, [] { return replies == peers; });
    state = HELD;
}

void leave() {
    lock_guard<mutex> lock(m);
    state = RELEASED;
    for (int id : deferred) sendTo(id, "OK");
    deferred.clear();
}

void sellSeat() {
    stringstream buffer;
    buffer << ifstream(SEATS).rdbuf();
    string seats = buffer.str();
    size_t place = seats.find('.');
    if (place == string::npos) {
        puts("sold out");
        return;
    }
    usleep(30000);  // payment
    seats[place] = '0' + myId;
    ofstream(SEATS) << seats;
    printf("sold seat %c%zu\n", char('A' + place / 13), place % 13 - 1);
}

int main(int argc, char** argv) {
    if (argc < 3) return 1;
    setbuf(stdout, nullptr);
    myId = stoi(argv[1]);
    peers = stoi(argv[2]) - 1;

    sockaddr_in addr{};
    addr.sin_family = AF_INET;
    addr.sin_port = htons(8800);
    int server = socket(AF_INET, SOCK_STREAM, 0);
    if (::bind(server, (sockaddr*)&addr, sizeof addr) < 0 || listen(server, 10) < 0) return 1;
    for (int id = 1; id <= peers + 1; id++)
        if (id != myId) sockets[id] = connectTo(id);
    for (int i = 0; i < peers; i++) thread(receiver, accept(server, nullptr, nullptr)).detach();

    mt19937 rng(random_device{}());
    for (int i = 0; i < SALES; i++) {
        usleep(300000 + rng() % 900000);
        enter();
        sellSeat();
        leave();
    }

    unique_lock<mutex> lock(m);
    for (auto& peer : sockets) sendTo(peer.first, "BYE");
    changed.wait(lock, [] { return closedKiosks == peers; });
    sleep(1);
    _exit(0);
}
