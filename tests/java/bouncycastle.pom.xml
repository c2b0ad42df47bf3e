<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>barnabas</groupId>
  <artifactId>bouncycastle</artifactId>
  <version>1</version>
  <dependencies>
    <!-- This version writes PKCS#12 with indefinite lengths and segmented strings. -->
    <dependency>
      <groupId>org.bouncycastle</groupId>
      <artifactId>bcprov-jdk18on</artifactId>
      <version>1.72</version>
    </dependency>
  </dependencies>
</project>
