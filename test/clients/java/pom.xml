<!-- SPDX-License-Identifier: Apache-2.0 -->
<!-- What test/clients/java needs, by profile: jedis, lettuce, spring (with Lettuce, too), failover. Exact versions, so that results name them. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>lateral</groupId>
  <artifactId>clients</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <profiles>
    <profile>
      <id>jedis</id>
      <dependencies>
        <dependency><groupId>redis.clients</groupId><artifactId>jedis</artifactId><version>8.0.2</version></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>lettuce</id>
      <dependencies>
        <dependency><groupId>io.lettuce</groupId><artifactId>lettuce-core</artifactId><version>7.9.0.RELEASE</version></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>spring</id>
      <dependencies>
        <dependency><groupId>org.springframework.session</groupId><artifactId>spring-session-data-redis</artifactId><version>4.2.0</version></dependency>
        <dependency><groupId>io.lettuce</groupId><artifactId>lettuce-core</artifactId><version>7.9.0.RELEASE</version></dependency>
      </dependencies>
    </profile>
    <profile>
      <id>failover</id>
      <dependencies>
        <dependency><groupId>redis.clients</groupId><artifactId>jedis</artifactId><version>8.0.2</version></dependency>
        <dependency><groupId>io.lettuce</groupId><artifactId>lettuce-core</artifactId><version>7.9.0.RELEASE</version></dependency>
        <dependency><groupId>org.redisson</groupId><artifactId>redisson</artifactId><version>4.9.0</version></dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
