// SPDX-License-Identifier: Apache-2.0
package notes;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.http.HttpSession;
import java.security.Principal;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.data.redis.connection.RedisConnection;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.http.HttpStatus;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.security.crypto.bcrypt.BCryptPasswordEncoder;
import org.springframework.security.crypto.password.PasswordEncoder;
import org.springframework.security.web.SecurityFilterChain;
import org.springframework.security.web.authentication.HttpStatusEntryPoint;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

/** The application of ../spring_test.go. It keeps a note in each user's session, and sets no timeout for Redis. */
@SpringBootApplication
@RestController
public class Notes {
    private final RedisConnectionFactory connections;

    Notes(RedisConnectionFactory connections) {
        this.connections = connections;
    }

    public static void main(String[] args) {
        SpringApplication.run(Notes.class, args);
    }

    /** The cheapest hash lets a login reach Redis while a failover is still in progress. */
    @Bean
    static PasswordEncoder passwordEncoder() {
        return new BCryptPasswordEncoder(4);
    }

    /** Every name is an account, and all accounts have the same password. */
    @Bean
    static UserDetailsService accounts(PasswordEncoder encoder) {
        String hash = encoder.encode(System.getenv("VISITOR_PASSWORD"));
        return name -> User.withUsername(name).password(hash).build();
    }

    @Bean
    static SecurityFilterChain security(HttpSecurity http) throws Exception {
        return http.csrf(csrf -> csrf.disable())
                .authorizeHttpRequests(requests -> requests
                        .dispatcherTypeMatchers(DispatcherType.ERROR).permitAll()
                        .requestMatchers("/health").permitAll()
                        .anyRequest().authenticated())
                .formLogin(login -> login.successHandler((request, response, user) -> response.setStatus(204)))
                .exceptionHandling(errors -> errors.authenticationEntryPoint(new HttpStatusEntryPoint(HttpStatus.UNAUTHORIZED)))
                .build();
    }

    @GetMapping("/health")
    String health() {
        try (RedisConnection connection = connections.getConnection()) {
            return connection.ping();
        }
    }

    @GetMapping("/note")
    String read(Principal user, HttpSession session) {
        return user.getName() + ": " + session.getAttribute("note");
    }

    @PostMapping("/note")
    @ResponseStatus(HttpStatus.NO_CONTENT)
    void write(@RequestParam String note, HttpSession session) {
        session.setAttribute("note", note);
    }
}
