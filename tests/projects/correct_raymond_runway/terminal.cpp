// Five terminals share one runway, using Raymond's tree algorithm.
// The parent of terminal n is n / 2, and terminal 1 starts with the token.
#include <netdb.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <condition_variable>
#include <deque>
#include <fstream>
#include <iostream>
#include <map>
#include <mutex>
#include <random>
#include <string>
#include <thread>

using namespace std::chrono_literals;

constexpr int kTerminals = 5;
constexpr int kFlights = 3;

class Raymond {
public:
    explicit Raymond(int id) : id_(id), holder_(id == 1 ? 1 : id / 2) {
        sockaddr_in address{};
        address.sin_family = AF_INET;
        address.sin_port = htons(9100);
        int server = socket(AF_INET, SOCK_STREAM, 0);
        if (bind(server, reinterpret_cast<sockaddr*>(&address), sizeof address) || listen(server, 4))
            throw std::runtime_error("cannot listen");
        if (id != 1) links_[id / 2] = dialParent();
        for (int child = 2 * id; child <= std::min(2 * id + 1, kTerminals);) {
            int fd = accept(server, nullptr, nullptr);
            char who;
            if (fd < 0 || recv(fd, &who, 1, 0) != 1) continue;
            links_[who - '0'] = fd;
            child++;
        }
        for (auto link : links_) std::thread(&Raymond::listenTo, this, link.first, link.second).detach();
    }

    void lock() {
        std::unique_lock guard(mutex_);
        queue_.push_back(id_);
        step();
        ready_.wait(guard, [this] { return using_; });
    }

    void unlock() {
        std::lock_guard guard(mutex_);
        using_ = false;
        step();
    }

private:
    int dialParent() {
        std::string host = "terminal" + std::to_string(id_ / 2);
        for (;; std::this_thread::sleep_for(200ms)) {
            addrinfo hints{}, *found;
            hints.ai_family = AF_INET;
            hints.ai_socktype = SOCK_STREAM;
            if (getaddrinfo(host.c_str(), "9100", &hints, &found)) continue;
            int fd = socket(AF_INET, SOCK_STREAM, 0);
            bool ok = connect(fd, found->ai_addr, found->ai_addrlen) == 0;
            freeaddrinfo(found);
            char who = '0' + id_;
            if (ok && send(fd, &who, 1, MSG_NOSIGNAL) == 1) return fd;
            close(fd);
        }
    }

    void listenTo(int peer, int fd) {
        char kind;
        while (recv(fd, &kind, 1, 0) == 1) {
            std::lock_guard guard(mutex_);
            if (kind == 'R') queue_.push_back(peer);
            if (kind == 'T') holder_ = id_;
            step();
        }
    }

    void step() {
        if (holder_ == id_ && !using_ && !queue_.empty()) {
            holder_ = queue_.front();
            queue_.pop_front();
            asked_ = false;
            if (holder_ == id_) {
                using_ = true;
                ready_.notify_one();
            } else {
                send(links_.at(holder_), "T", 1, MSG_NOSIGNAL);
            }
        }
        if (holder_ != id_ && !queue_.empty() && !asked_) {
            asked_ = true;
            send(links_.at(holder_), "R", 1, MSG_NOSIGNAL);
        }
    }

    int id_, holder_;
    bool using_ = false, asked_ = false;
    std::deque<int> queue_;
    std::map<int, int> links_;
    std::mutex mutex_;
    std::condition_variable ready_;
};

int main() {
    int id = std::stoi(std::getenv("TERMINAL"));
    std::mt19937 random(std::random_device{}());
    Raymond runway(id);
    for (int n = 1; n <= kFlights; n++) {
        std::this_thread::sleep_for(std::chrono::milliseconds(1200 + random() % 1200));
        std::lock_guard guard(runway);
        std::ofstream log("/mnt/tower/departures.log", std::ios::app);
        log << "terminal " << id << " flight XA" << id * 100 + n << " lines up" << std::endl;
        std::this_thread::sleep_for(150ms);
        log << "terminal " << id << " flight XA" << id * 100 + n << " airborne" << std::endl;
    }
    std::cout << "all flights have left" << std::endl;
    for (;;) pause();
}
